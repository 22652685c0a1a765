// Learns that a host can be reached again, without any of the six connections that Chromium has for it.
import { nextEvent } from './waiting.js';

/**
 * Names the host as a TURN server by TCP. Any web server ends that connection at once, which WebRTC reports.
 * Resolves then, or when `signal` aborts, or at once in a browser that cannot tell.
 * @param {string} base
 * @param {AbortSignal} signal
 */
export async function knock(base, signal) {
  const { hostname, port, protocol } = new URL(base);
  const urls = `turn:${hostname}:${port || (protocol === 'http:' ? 80 : 443)}?transport=tcp`;
  let pc;
  try {
    pc = new RTCPeerConnection({ iceTransportPolicy: 'relay', iceServers: [{ urls, username: '-', credential: '-' }] });
    pc.createDataChannel('');
    // Without a relay address, the only such event is the end of the gathering.
    await Promise.all([nextEvent(pc, ['icecandidate'], signal), pc.setLocalDescription()]);
  } catch {
    // WebRTC is turned off, or refuses the port.
  }
  pc?.close();
}
