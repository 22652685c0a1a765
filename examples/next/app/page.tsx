import { connection } from 'next/server';
import { NODE_URL, STREAM } from './stream';
import { Viewer } from './viewer';

export default async function Page() {
  // Renders for each request, so that the node's address is not fixed by the build.
  await connection();
  return (
    <main>
      <h1>Headwater in Next.js</h1>
      <Viewer src={`${NODE_URL}/${STREAM}`} />
    </main>
  );
}
