/**
 * Connects the parts of a node to its peers. Each part registers the kinds of messages that it answers. A message of a
 * kind that is not registered yet is dropped, as if the network had lost it.
 */
import type { NodeId } from '../../raft/types.ts';
import type { Channel, Hello, PeerMessage, Transport } from './transport.ts';

type Kind = PeerMessage['kind'];

/** Functions that answer messages, by kind. */
export type Answers = {
  readonly [Each in Kind]?: (message: PeerMessage & { readonly kind: Each }, from: Hello) => void;
};

export class PeerLink {
  readonly #transport: Pick<Transport, 'send'>;
  readonly #answers: Answers = {};

  constructor(transport: Pick<Transport, 'send'>) {
    this.#transport = transport;
  }

  /** Registers answers. For a kind that is registered already, the new answer replaces the old one. */
  answer(answers: Answers): void {
    Object.assign(this.#answers, answers);
  }

  /** See `Transport.send`. */
  send(to: NodeId, message: PeerMessage, channel: Channel = 'control'): boolean {
    return this.#transport.send(to, channel, message);
  }

  receive(from: Hello, message: PeerMessage): void {
    const answer = this.#answers[message.kind] as ((message: PeerMessage, from: Hello) => void) | undefined;
    answer?.(message, from);
  }
}
