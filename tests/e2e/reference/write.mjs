// Writes `docs/reference`; run by `tests/run reference`.
import fs from 'node:fs';
import { referencePages } from './pages.mjs';

for (const { file, text } of await referencePages()) fs.writeFileSync(file, text);
