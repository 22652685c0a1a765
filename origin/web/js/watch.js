// The watch-along page: chat, and questions in the order of their upvotes.
import { sendFrom, showChat } from './chat.js';
import { isAccepted, joinRoom, nameOf, on } from './room-page.js';
import { element, find } from './ui.js';

const QUESTIONS_MAX = 50;

const room = joinRoom('watch');
showChat(room);
const list = find('#questions');
const form = find('#ask-form', HTMLFormElement);
/** @type {Map<string, {votes: number, item: HTMLElement, count: HTMLElement}>} */
const questions = new Map();

/** Moves only what is out of place, since a move takes the keyboard's focus away. */
function sortQuestions() {
  const sorted = [...questions.values()].sort((a, b) => b.votes - a.votes).slice(0, QUESTIONS_MAX);
  const focused = document.activeElement;
  sorted.forEach(({ item }, at) => {
    if (list.children[at] !== item) list.insertBefore(item, list.children[at] ?? null);
  });
  while (list.childElementCount > sorted.length) list.lastElementChild?.remove();
  if (focused instanceof HTMLElement && focused !== document.activeElement) focused.focus();
}

/**
 * @param {string} question
 * @param {string} text
 * @param {string | null} subject
 */
function newQuestion(question, text, subject) {
  const count = element('span');
  const button = element(
    'button',
    { type: 'button', class: 'small', 'aria-pressed': 'false' },
    element('span', { role: 'img', 'aria-label': 'Upvote' }, '▲'),
    count,
  );
  button.addEventListener('click', async () => {
    if (await isAccepted(room.upvote(question), find('.note', HTMLElement, form))) button.ariaPressed = 'true';
  });
  const words = element('p', {}, element('bdi', {}, text), element('small', {}, nameOf(subject)));
  return { votes: 0, count, item: element('li', {}, button, words) };
}

on(room, 'question', ({ question, text, subject, votes }) => {
  const known = questions.get(question) ?? newQuestion(question, text, subject);
  known.count.textContent = votes;
  questions.set(question, { ...known, votes });
  sortQuestions();
});
on(room, 'deleted', ({ message }) => {
  questions.delete(message);
  sortQuestions();
});
on(room, 'reset', () => {
  questions.clear();
  sortQuestions();
});
sendFrom(room, form, (text) => room.ask(text));
