// Leads from `/recordings` to the console's list, with the address's filter and token.
import { tokenOfPage } from './address.js';

const target = new URL('/', window.location.href);
const filter = new URLSearchParams(window.location.search);
const token = tokenOfPage();
if (token) target.searchParams.set('token', token);
for (const name of ['token', 'jwt']) filter.delete(name);
target.hash = `/recordings?${filter}`;
window.location.replace(target);
