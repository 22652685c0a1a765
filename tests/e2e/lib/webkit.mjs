// Drives WebKitGTK, which has Safari's engine but no WebRTC, by WebDriver.
import { execFileSync } from 'node:child_process';
import { Program } from './processes.mjs';
import { scratchFolder } from './services.mjs';
import { until } from './wait.mjs';

const DISPLAY = ':88';
const DRIVER_PORT = 4444;

async function call(method, route, body) {
  const response = await fetch(`http://127.0.0.1:${DRIVER_PORT}${route}`, { method, body: JSON.stringify(body) });
  const { value } = await response.json();
  if (!response.ok) throw new Error(`${route}: ${value.error}: ${value.message}`);
  return value;
}

/** Starts the browser until the test ends. Returns a function that sends its session a command. */
export async function driveWebKit(t) {
  const screen = new Program('webkit-screen', 'Xvfb', [DISPLAY, '-screen', '0', '1000x1000x24', '-nolock']);
  await until('the X server listens', () => execFileSync('ss', ['-Hlx']).includes(`X${DISPLAY.slice(1)}`));
  const env = { DISPLAY, HOME: scratchFolder(), NO_AT_BRIDGE: '1' };
  // Without a window manager, no window can be minimized.
  const manager = new Program('webkit-windows', 'openbox', [], env);
  const driver = new Program('webkit-driver', 'WebKitWebDriver', [`--port=${DRIVER_PORT}`], env);
  let session = null;
  t.after(async () => {
    if (session) await call('DELETE', session);
    await driver.stop();
    await manager.stop();
    await screen.stop();
  });
  await until('the driver listens', () => call('GET', '/status'));
  const { sessionId } = await call('POST', '/session', { capabilities: {} });
  session = `/session/${sessionId}`;
  return (method, route, body) => call(method, session + route, body);
}
