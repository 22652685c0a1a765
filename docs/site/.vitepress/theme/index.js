// The default theme, with the reader's own fonts.
export { default } from 'vitepress/theme-without-fonts';
import './style.css';
