// A Client Component, since a Server Component cannot pass a function.
'use client';
import { HeadwaterPlayer, type PlayerState } from '@headwater/player/react';
import { useState } from 'react';

/** The player calls it at the start, and again before each token expires. */
async function getToken() {
  const response = await fetch('/token', { method: 'POST' });
  if (!response.ok) throw new Error(`no token: ${response.status}`);
  return response.text();
}

export function Viewer({ src }: { src: string }) {
  const [state, setState] = useState<PlayerState>('idle');
  return (
    <>
      <HeadwaterPlayer
        className="rounded"
        src={src}
        token={getToken}
        autoplay
        muted
        onState={({ detail }) => setState(detail.state)}
      />
      <p>Viewer: {state}</p>
    </>
  );
}
