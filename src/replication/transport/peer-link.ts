/**
 * Connects a node's components to its peers. Each component registers handlers for the message kinds that it serves. A
 * message without a handler is dropped, as if the network had lost it.
 */
import type { NodeId } from '../../raft/types.ts';
import type { Delivery } from './delivery.ts';
import type { Channel, Hello, PeerMessage, Transport } from './transport.ts';

type Kind = PeerMessage['kind'];

export type MessageHandlers = {
  readonly [Name in Kind]?: (message: PeerMessage & { readonly kind: Name }, from: Hello) => void;
};

type LinkTransport = Pick<Transport, 'send' | 'trackBulk'>;

export class PeerLink {
  readonly #transport: LinkTransport;
  readonly #handlers: MessageHandlers = {};
  /** The deliveries of `sendUnlessInTransit`, by receiver and key. */
  readonly #deliveries = new Map<string, Delivery>();

  constructor(transport: LinkTransport) {
    this.#transport = transport;
  }

  /** Registers handlers, replacing any existing ones for the same kinds. */
  register(handlers: MessageHandlers): void {
    Object.assign(this.#handlers, handlers);
  }

  /** Never blocks. Returns false if the transport dropped the message. See `Transport.send`. */
  send(to: NodeId, message: PeerMessage, channel: Channel = 'control'): boolean {
    return this.#transport.send(to, channel, message);
  }

  /** See `Transport.trackBulk`. */
  trackBulk(to: NodeId): Delivery {
    return this.#transport.trackBulk(to);
  }

  /**
   * Sends a message on the bulk channel, unless an earlier one with the same key is still in transit to the peer (rule
   * C11 in docs/protocol.md). Returns false if the transport dropped the message.
   */
  sendUnlessInTransit(to: NodeId, key: string, message: PeerMessage): boolean {
    if (this.isInTransit(to, key)) return true;
    for (const [name, { state }] of this.#deliveries) if (state !== 'in-transit') this.#deliveries.delete(name);
    if (!this.send(to, message, 'bulk')) return false;
    this.#deliveries.set(`${to} ${key}`, this.trackBulk(to));
    return true;
  }

  /** Whether a message that `sendUnlessInTransit` sent with this key is still in transit. */
  isInTransit(to: NodeId, key: string): boolean {
    return this.#deliveries.get(`${to} ${key}`)?.state === 'in-transit';
  }

  receive(from: Hello, message: PeerMessage): void {
    const handler = this.#handlers[message.kind] as ((message: PeerMessage, from: Hello) => void) | undefined;
    handler?.(message, from);
  }
}
