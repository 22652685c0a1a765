// Sends a publisher's events on its data channel. The node answers each, in order.
import { PublisherError } from './publisher-errors.js';
import { nextEvent } from './waiting.js';

/** @import { EventReceipt } from './publisher-types.js' */

const ANSWER_MS = 5000;
const UNANSWERED_MAX = 256;
/** As the node's limit, which a far larger message would not even reach. */
const DATA_BYTES_MAX = 8192;

export class EventSender {
  #channel;
  /** @type {((answer: EventReceipt & {detail?: string}) => void)[]} */
  #unanswered = [];

  /** @param {RTCPeerConnection} pc */
  constructor(pc) {
    this.#channel = pc.createDataChannel('events');
    this.#channel.onmessage = ({ data }) => this.#unanswered.shift()?.(JSON.parse(data));
  }

  /**
   * @param {{track: string, data: unknown, state?: boolean, at?: number | Date | string}} event
   * @returns {Promise<EventReceipt>}
   */
  async send(event) {
    const channel = this.#channel;
    const message = JSON.stringify(event);
    if (new Blob([JSON.stringify(event.data)]).size > DATA_BYTES_MAX)
      throw new PublisherError('event-refused', 'its data is over 8 KiB');
    if (channel.readyState === 'connecting')
      await nextEvent(channel, ['open', 'close'], AbortSignal.timeout(ANSWER_MS));
    if (channel.readyState !== 'open') throw new PublisherError('event-refused', 'there is no connection');
    if (this.#unanswered.length >= UNANSWERED_MAX)
      throw new PublisherError('event-refused', 'too many are on their way');
    channel.send(message);
    return new Promise((resolve, reject) => {
      const timer = setTimeout(() => reject(new PublisherError('no-answer')), ANSWER_MS);
      this.#unanswered.push((answer) => {
        clearTimeout(timer);
        if (answer.detail) reject(new PublisherError('event-refused', answer.detail));
        else resolve(answer);
      });
    });
  }
}
