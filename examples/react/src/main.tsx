// Publishes a stream and plays it back. `?src=` names the stream, and `?token=` gives a token for both.
import { HeadwaterPlayer, HeadwaterPublisher, type PlayerState, type PublisherState } from '@headwater/player/react';
import { StrictMode, useState } from 'react';
import { createRoot } from 'react-dom/client';

const query = new URLSearchParams(window.location.search);
const src = query.get('src') ?? 'http://127.0.0.1:8080/react';

/** A real page asks its own server here. The library calls it again before the token expires. */
async function getToken() {
  return query.get('token');
}

function Studio() {
  const [state, setState] = useState<PublisherState>('idle');
  return (
    <section aria-label="Studio">
      <h2>Studio: {state}</h2>
      <HeadwaterPublisher
        src={src}
        token={getToken}
        resolution="640x360"
        bitrate={800_000}
        onState={({ detail }) => setState(detail.state)}
      />
    </section>
  );
}

function Viewer() {
  const [state, setState] = useState<PlayerState>('idle');
  const [latency, setLatency] = useState<number | null>(null);
  return (
    <section aria-label="Viewer">
      <h2>Viewer: {state}</h2>
      <HeadwaterPlayer
        src={src}
        token={getToken}
        autoplay
        muted
        onState={({ detail }) => setState(detail.state)}
        onLatency={({ detail }) => setLatency(detail.latency)}
      />
      {state === 'playing' && latency !== null && <p>{latency.toFixed()} ms behind the camera</p>}
    </section>
  );
}

createRoot(document.getElementById('root')!).render(
  <StrictMode>
    <h1>Headwater in React</h1>
    <div className="panes">
      <Studio />
      <Viewer />
    </div>
  </StrictMode>,
);
