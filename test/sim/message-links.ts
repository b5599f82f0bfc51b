/**
 * A message-level network, harsher than the simulated TCP: each boot of a node gets a `Transport` with no stream
 * beneath it. Messages are lost, delayed, duplicated, reordered or corrupted according to the seed. A link can be cut
 * in both directions, in one, for bulk traffic only, or for large messages only (rule I4 in docs/protocol.md). Cuts are
 * silent: as with TCP, a dead connection is detected only after a timeout.
 */
import { limits } from '../../src/common/limits.ts';
import { supportedFormatLevels } from '../../src/raft/format-level.ts';
import type { NodeId } from '../../src/raft/types.ts';
import { decodeMessage, encodeMessage, getPayloadBytes } from '../../src/replication/transport/codec.ts';
import { completedDelivery, type Delivery, failedDelivery } from '../../src/replication/transport/delivery.ts';
import { FrameError } from '../../src/replication/transport/frame-header.ts';
import { FrameReader } from '../../src/replication/transport/frame.ts';
import {
  canReadMessage,
  type Channel,
  type Hello,
  type PeerMessage,
  type PeerRejection,
  type Transport,
  type TransportHandlers,
} from '../../src/replication/transport/transport.ts';
import { type CutKind, type NetworkFaults, noFaults, type SimLinks } from './links.ts';
import type { SimProcess } from './platform/process.ts';
import type { SimRandom } from './platform/random.ts';
import type { SimScheduler } from './platform/scheduler.ts';

/** On a link that blocks large messages, payloads up to this size still get through. */
const maxSmallPayloadBytes = 256;
const reconnectMs = 40;
/** A blocked connection is closed after this long. */
const idleTimeoutMs = 1_000;

export class MessageLinks implements SimLinks {
  #faults: NetworkFaults = noFaults;
  readonly #scheduler: SimScheduler;
  readonly #random: SimRandom;
  readonly #record: (event: string) => void;
  readonly #transports = new Map<NodeId, MessageTransport>();
  /** Active cuts by sender and receiver. */
  readonly #cuts = new Map<NodeId, Map<NodeId, Set<CutKind>>>();

  constructor(options: { scheduler: SimScheduler; random: SimRandom; record: (event: string) => void }) {
    this.#scheduler = options.scheduler;
    this.#random = options.random;
    this.#record = options.record;
  }

  createTransport(node: NodeId, process: SimProcess): MessageTransport {
    return new MessageTransport(node, this, process);
  }

  cut(from: NodeId, to: NodeId, kind: CutKind = 'all'): void {
    const cuts = this.#cuts.get(from) ?? new Map<NodeId, Set<CutKind>>();
    this.#cuts.set(from, cuts.set(to, (cuts.get(to) ?? new Set()).add(kind)));
  }

  heal(): void {
    this.#cuts.clear();
  }

  setFaults(faults: Partial<NetworkFaults>): void {
    this.#faults = { ...noFaults, ...faults };
  }

  /** Does nothing: peers detect a crash by timeout. */
  onCrash(): void {}

  isCut(from: NodeId, to: NodeId, channel: Channel, bytes = 0): boolean {
    if (this.#cuts.size === 0) return false;
    const cuts = this.#cuts.get(from)?.get(to);
    if (cuts === undefined) return false;
    return cuts.has('all') || cuts.has(channel) || (cuts.has('large') && bytes > maxSmallPayloadBytes);
  }

  attach(transport: MessageTransport): void {
    this.#transports.set(transport.node, transport);
    this.#scheduleConnect(transport);
  }

  detach(transport: MessageTransport): void {
    for (const [node, attached] of this.#transports) if (attached === transport) this.#transports.delete(node);
    for (const other of this.#transports.values()) other.onDisconnected(transport);
  }

  #scheduleConnect(transport: MessageTransport): void {
    this.#scheduler.after(1 + this.#random.below(reconnectMs), () => {
      if (!transport.isOpen) return;
      for (const other of this.#transports.values()) if (other !== transport) this.#connect(transport, other);
      this.#scheduleConnect(transport);
    });
  }

  #isBlocked(from: NodeId, to: NodeId): boolean {
    return this.isCut(from, to, 'control') || this.isCut(from, to, 'bulk');
  }

  #connect(left: MessageTransport, right: MessageTransport): void {
    const blocked = this.#isBlocked(left.node, right.node) || this.#isBlocked(right.node, left.node);
    const connected = left.isConnectedTo(right);
    if (connected && blocked) {
      left.blockedSinceMs ??= new Map();
      const sinceMs = left.blockedSinceMs.get(right.node) ?? this.#scheduler.nowMs;
      left.blockedSinceMs.set(right.node, sinceMs);
      if (this.#scheduler.nowMs - sinceMs > idleTimeoutMs) {
        left.onDisconnected(right);
        right.onDisconnected(left);
      }
      return;
    }
    left.blockedSinceMs?.delete(right.node);
    if (connected || blocked || !left.isRunning || !right.isRunning) return;
    const rejectionOfRight = left.checkHello(right.hello);
    const rejectionOfLeft = right.checkHello(left.hello);
    const rejection = rejectionOfRight ?? rejectionOfLeft;
    if (rejection !== null) {
      left.onRejected(right.node, rejectionOfLeft ?? rejection);
      right.onRejected(left.node, rejectionOfRight ?? rejection);
      return;
    }
    this.#record(`up ${left.node} ${right.node}`);
    left.onConnected(right);
    right.onConnected(left);
  }

  send(from: MessageTransport, to: MessageTransport, channel: Channel, message: PeerMessage): void {
    if (this.#drawPpm(this.#faults.duplicatePpm)) this.#deliverLater(from, to, channel, message);
    if (this.#drawPpm(this.#faults.lossPpm)) return;
    if (this.#drawPpm(this.#faults.garblePpm)) this.#deliverGarbled(from, to, channel, message);
    else this.#deliverLater(from, to, channel, message);
  }

  #drawPpm(ppm: number): boolean {
    return ppm > 0 && this.#random.below(1_000_000) < ppm;
  }

  /**
   * Flips one bit of the encoded frame. The receiver either detects that and drops the connection, or accepts what it
   * decodes.
   */
  #deliverGarbled(from: MessageTransport, to: MessageTransport, channel: Channel, message: PeerMessage): void {
    const bytes = new Uint8Array(Buffer.concat(encodeMessage(message)));
    this.#random.flipBit(bytes);
    const decoded: PeerMessage[] = [];
    const reader = new FrameReader({
      maxFrameBytes: limits.frameBytesMax,
      onFrame: (frame) => decoded.push(decodeMessage(frame)),
    });
    try {
      reader.push(bytes);
    } catch (error) {
      if (!(error instanceof FrameError)) throw error;
    }
    const [accepted] = decoded;
    if (accepted !== undefined) {
      this.#deliverLater(from, to, channel, accepted);
      return;
    }
    from.onDisconnected(to);
    to.onDisconnected(from);
  }

  #deliverLater(from: MessageTransport, to: MessageTransport, channel: Channel, message: PeerMessage): void {
    const delayFactor = this.#random.below(50) === 0 ? 10 : 1;
    const delayMs = (this.#random.below(1_000) / 1_000) * this.#faults.maxDelayMs * delayFactor;
    const sender = from.hello;
    this.#scheduler.after(delayMs, () => {
      if (!to.isOpen || this.isCut(sender.node, to.node, channel, getPayloadBytes(message))) return;
      to.deliver(sender, message);
    });
  }
}

export class MessageTransport implements Transport {
  readonly node: NodeId;
  readonly brokenLinks = [];
  blockedSinceMs: Map<NodeId, number> | undefined;
  readonly #network: MessageLinks;
  readonly #process: SimProcess;
  readonly #peers = new Map<NodeId, MessageTransport>();
  #hello: (() => Hello) | null = null;
  #formats = supportedFormatLevels;
  #handlers: TransportHandlers | null = null;

  constructor(node: NodeId, network: MessageLinks, process: SimProcess) {
    this.node = node;
    this.#network = network;
    this.#process = process;
  }

  async start(hello: () => Hello, handlers: TransportHandlers): Promise<void> {
    this.#handlers = handlers;
    this.#hello = hello;
    this.#formats = hello().formats;
    this.#network.attach(this);
  }

  get hello(): Hello {
    if (this.#hello === null) throw new Error('not started');
    return this.#hello();
  }

  get isOpen(): boolean {
    return this.#handlers !== null && this.#process.alive;
  }

  get isRunning(): boolean {
    return this.isOpen && !this.#process.paused;
  }

  isConnectedTo(other: MessageTransport): boolean {
    return this.#peers.get(other.node) === other;
  }

  checkHello(hello: Hello): PeerRejection | null {
    return this.#handlers?.admit(hello) ?? null;
  }

  onRejected(node: NodeId, rejection: PeerRejection): void {
    this.#process.whenRunning(() => this.#handlers?.onRejected(node, rejection));
  }

  onConnected(other: MessageTransport): void {
    this.#peers.set(other.node, other);
    const { hello } = other;
    this.#process.whenRunning(() => this.#handlers?.onUp(hello));
  }

  onDisconnected(other: MessageTransport): void {
    if (!this.isConnectedTo(other)) return;
    this.#peers.delete(other.node);
    this.#process.whenRunning(() => this.#handlers?.onDown(other.node));
  }

  send(to: NodeId, channel: Channel, message: PeerMessage): boolean {
    if (!this.isOpen) return false;
    const peer = this.#peers.get(to);
    if (peer === undefined || !canReadMessage(peer.#formats, message)) return false;
    this.#network.send(this, peer, channel, message);
    return true;
  }

  /** There is no send queue, so a lost message looks like one that its receiver has dropped. */
  trackBulk(to: NodeId): Delivery {
    return this.#peers.has(to) ? completedDelivery : failedDelivery;
  }

  getReceivedBulkBytes(): number {
    return 0;
  }

  /** Does nothing: every running node is connected here, and `admit` decides whether it is accepted. */
  setPeers(): void {}

  deliver(sender: Hello, message: PeerMessage): void {
    this.#process.whenRunning(() => {
      if (this.isOpen) this.#handlers?.onMessage(sender, message);
    });
  }

  onHelloChanged(): void {
    for (const peer of [...this.#peers.values()]) {
      this.onDisconnected(peer);
      peer.onDisconnected(this);
    }
  }

  async close(): Promise<void> {
    this.#handlers = null;
    if (this.#hello !== null) this.#network.detach(this);
  }
}
