/**
 * What has become of the messages that were sent on a bulk connection (rule C11 in docs/protocol.md). Senders consult
 * this before they retransmit, because a second copy only delays one that TCP is still delivering.
 */

/**
 * - `in-transit`: the connection is open, and the peer has not read all of the bytes.
 * - `delivered`: the peer has read them. It may still have dropped a message.
 * - `lost`: there was no connection, or it closed before the peer confirmed them.
 */
export type DeliveryState = 'in-transit' | 'delivered' | 'lost';

/** A live view of the bytes that were sent on a connection up to some moment. */
export interface Delivery {
  readonly state: DeliveryState;
  /** The bytes that the peer has yet to confirm. */
  readonly unconfirmedBytes: number;
}

export const completedDelivery: Delivery = { state: 'delivered', unconfirmedBytes: 0 };
export const failedDelivery: Delivery = { state: 'lost', unconfirmedBytes: Infinity };

/** The counters of a connection's outgoing stream, from its first byte. */
export interface OutgoingStream {
  readonly isOpen: boolean;
  readonly sentBytes: number;
  /** The bytes that the peer has read. */
  readonly confirmedBytes: number;
}

export class StreamDelivery implements Delivery {
  readonly #stream: OutgoingStream;
  readonly #endOffset: number;

  constructor(stream: OutgoingStream) {
    this.#stream = stream;
    this.#endOffset = stream.sentBytes;
  }

  get state(): DeliveryState {
    if (this.unconfirmedBytes === 0) return 'delivered';
    return this.#stream.isOpen ? 'in-transit' : 'lost';
  }

  get unconfirmedBytes(): number {
    return Math.max(0, this.#endOffset - this.#stream.confirmedBytes);
  }
}
