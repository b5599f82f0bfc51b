/**
 * Connects a node's components to its peers. Each component registers handlers for the message kinds that it serves. A
 * message without a handler is dropped, as if the network had lost it.
 */
import type { NodeId } from '../../raft/types.ts';
import type { Channel, Hello, PeerMessage, Transport } from './transport.ts';

type Kind = PeerMessage['kind'];

export type MessageHandlers = {
  readonly [Name in Kind]?: (message: PeerMessage & { readonly kind: Name }, from: Hello) => void;
};

export class PeerLink {
  readonly #transport: Pick<Transport, 'send'>;
  readonly #handlers: MessageHandlers = {};

  constructor(transport: Pick<Transport, 'send'>) {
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

  receive(from: Hello, message: PeerMessage): void {
    const handler = this.#handlers[message.kind] as ((message: PeerMessage, from: Hello) => void) | undefined;
    handler?.(message, from);
  }
}
