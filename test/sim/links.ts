/**
 * The network between simulated nodes, as used by the nodes and by injected faults. There are two implementations:
 * `MessageLinks` loses and reorders individual messages, and `TcpLinks` runs the real transport over simulated
 * streams.
 */
import { asIndex, type NodeId } from '../../src/raft/types.ts';
import type { Delivery } from '../../src/replication/transport/delivery.ts';
import type {
  BrokenLink,
  Channel,
  Hello,
  PeerMessage,
  Transport,
  TransportHandlers,
} from '../../src/replication/transport/transport.ts';
import type { CrashKind } from './platform/disk-io.ts';
import type { SimProcess } from './platform/process.ts';
import type { SimRandom } from './platform/random.ts';

/** What a cut blocks: everything, one channel, or large messages (rule I4 in docs/protocol.md). */
export type CutKind = 'all' | Channel | 'large';

export interface NetworkFaults {
  /** Rates are in messages per million. */
  readonly lossPpm: number;
  readonly duplicatePpm: number;
  /** Messages that arrive with a flipped bit. */
  readonly garblePpm: number;
  /** Maximum normal delay. One message in fifty takes up to ten times as long. */
  readonly maxDelayMs: number;
  /** The bandwidth of each direction of each link. Only streams have one. */
  readonly bytesPerMs: number;
}

export const noFaults: NetworkFaults = {
  lossPpm: 0,
  duplicatePpm: 0,
  garblePpm: 0,
  maxDelayMs: 4,
  bytesPerMs: Infinity,
};

export interface SimLinks {
  /** Creates the transport for one boot of a node. `join` is the node to contact if this one knows no members. */
  createTransport(node: NodeId, process: SimProcess, random: SimRandom, join: NodeId | null): Transport;
  /** Blocks traffic of the given kind in one direction. */
  cut(from: NodeId, to: NodeId, kind?: CutKind): void;
  /** Removes all cuts. */
  heal(): void;
  /** Sets the fault rates of all links. Omitted fields are reset to `noFaults`. */
  setFaults(faults: Partial<NetworkFaults>): void;
  onCrash(node: NodeId, process: SimProcess, kind: CrashKind): void;
}

export interface TransportObserver {
  /** Whether `onDeliver` needs send times. Tracking them is expensive, and only timelines use them. */
  readonly needsSendTimes?: boolean;
  /** Called just before a message leaves its node. */
  onSend(from: NodeId, to: NodeId, message: PeerMessage): void;
  /** `sentMs` is null if the send time is unknown, for example because the message was serialized on the way. */
  onDeliver(from: NodeId, to: NodeId, message: PeerMessage, sentMs: number | null): void;
}

/** Reports every message that is sent or delivered to an observer, and adds crash points before and after each send. */
export class ObservedTransport implements Transport {
  static readonly #sentMs = new WeakMap<PeerMessage, number>();
  readonly #inner: Transport;
  readonly #process: SimProcess;
  readonly #observer: TransportObserver;
  #node: NodeId | null = null;

  constructor(inner: Transport, process: SimProcess, observer: TransportObserver) {
    this.#inner = inner;
    this.#process = process;
    this.#observer = observer;
  }

  start(hello: () => Hello, handlers: TransportHandlers): Promise<void> {
    const { node } = hello();
    this.#node = node;
    return this.#inner.start(hello, {
      ...handlers,
      onMessage: (from, message) => {
        const sentMs = this.#observer.needsSendTimes === true ? ObservedTransport.#sentMs.get(message) : undefined;
        this.#observer.onDeliver(from.node, node, message, sentMs ?? null);
        handlers.onMessage(from, message);
      },
    });
  }

  send(to: NodeId, channel: Channel, message: PeerMessage): boolean {
    if (this.#node === null) return false;
    this.#process.crashPoint('before a message');
    if (!this.#process.alive) return false;
    this.#observer.onSend(this.#node, to, message);
    if (this.#observer.needsSendTimes === true) ObservedTransport.#sentMs.set(message, this.#process.scheduler.nowMs);
    const sent = this.#inner.send(to, channel, message);
    this.#process.crashPoint('after a message');
    return sent;
  }

  trackBulk(to: NodeId): Delivery {
    return this.#inner.trackBulk(to);
  }

  getReceivedBulkBytes(from: NodeId): number {
    return this.#inner.getReceivedBulkBytes(from);
  }

  get brokenLinks(): readonly BrokenLink[] {
    return this.#inner.brokenLinks;
  }

  setPeers(peers: ReadonlyMap<NodeId, readonly string[]>): void {
    this.#inner.setPeers(peers);
  }

  onHelloChanged(): void {
    this.#inner.onHelloChanged();
  }

  close(): Promise<void> {
    return this.#inner.close();
  }
}

/**
 * Rejects each pack from the leader as if it were unreadable, and ignores requests for a state transfer. Followers then
 * catch up through entries that the leader rebuilds from its packs, at any format level.
 */
export function refuseTransfers(inner: Transport): Transport {
  return {
    start: (hello, handlers) =>
      inner.start(hello, {
        ...handlers,
        onMessage: (from, message) => {
          if (message.kind === 'packed-append')
            inner.send(from.node, 'control', { kind: 'pack-rejected', index: asIndex(message.previousIndex + 1) });
          else if (message.kind !== 'transfer-request') handlers.onMessage(from, message);
        },
      }),
    send: (to, channel, message) => inner.send(to, channel, message),
    trackBulk: (to) => inner.trackBulk(to),
    getReceivedBulkBytes: (from) => inner.getReceivedBulkBytes(from),
    get brokenLinks() {
      return inner.brokenLinks;
    },
    setPeers: (peers) => inner.setPeers(peers),
    onHelloChanged: () => inner.onHelloChanged(),
    close: () => inner.close(),
  };
}
