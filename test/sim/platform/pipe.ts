/**
 * A simulated network of byte streams. Like TCP, it delivers in order or not at all: a cut link holds bytes back until
 * it heals, a process crash closes the process's pipes, and a power loss leaves the peer waiting. Write boundaries are
 * not preserved. On a link with limited bandwidth, writes wait in a send queue, and the pipes take turns by segment.
 */
import type { Address, Pipe, PipeListener, PipeNetwork } from '../../../src/platform/pipe.ts';
import type { CrashKind } from './disk-io.ts';
import type { SimProcess } from './process.ts';
import type { SimRandom } from './random.ts';
import type { SimScheduler } from './scheduler.ts';

/** A transmission medium. Links that share one, like all links from a host with a slow uplink, share its bandwidth. */
export class Wire {
  readonly bytesPerMs: number;
  /** The bytes that have been transmitted. They are counted only if the bandwidth is limited. */
  sentBytes = 0;
  #busyUntilMs = 0;

  constructor(bytesPerMs: number) {
    this.bytesPerMs = bytesPerMs;
  }

  /** Returns the time at which the bytes will have been transmitted. */
  transmit(bytes: number, nowMs: number): number {
    this.sentBytes += bytes;
    this.#busyUntilMs = Math.max(nowMs, this.#busyUntilMs) + bytes / this.bytesPerMs;
    return this.#busyUntilMs;
  }
}

/** One direction between two hosts. The simulator modifies it directly; `SimPipeNetwork.heal` releases held bytes. */
export interface Link {
  delayMs: readonly [number, number];
  wire: Wire;
  cut: boolean;
  /**
   * A write above this size is never delivered until the link heals, and blocks all later writes on its pipe. Entries
   * therefore stop while heartbeats, which use another pipe, still flow (rule I4 in docs/protocol.md).
   */
  stuckAboveBytes: number;
  /** Writes per million that arrive with a flipped bit. */
  garblePpm: number;
}

/** Bytes that the socket buffers of both sides absorb before the sender sees backpressure. */
const windowBytes = 64 * 1024;
const segmentBytes = 4_096;
const connectRetryMs = 100;
const firstFreePort = 20_000;

interface ListenerEntry {
  readonly process: SimProcess;
  readonly onPipe: (pipe: Pipe) => void;
}

export class SimPipeNetwork {
  readonly scheduler: SimScheduler;
  readonly random: SimRandom;
  readonly #links = new Map<string, Link>();
  readonly #listeners = new Map<string, ListenerEntry>();
  readonly #ends = new Set<PipeEnd>();
  readonly #poweredOffHosts = new Set<string>();
  #nextPort = firstFreePort;

  constructor(scheduler: SimScheduler, random: SimRandom) {
    this.scheduler = scheduler;
    this.random = random;
  }

  /** Returns the network interface for one process on `host`. */
  createInterface(host: string, process: SimProcess): PipeNetwork {
    this.#poweredOffHosts.delete(host);
    return {
      listen: (address, onPipe) => this.#listen(address, { process, onPipe }),
      connect: (address, { timeoutMs }) => this.#connect(host, process, address, timeoutMs),
    };
  }

  link(from: string, to: string): Link {
    let link = this.#links.get(`${from}>${to}`);
    if (link === undefined) {
      link = { delayMs: [0.1, 1], wire: new Wire(Infinity), cut: false, stuckAboveBytes: Infinity, garblePpm: 0 };
      this.#links.set(`${from}>${to}`, link);
    }
    return link;
  }

  /** Restores all links, and resumes the delivery of held bytes. */
  heal(): void {
    for (const link of this.#links.values()) {
      link.cut = false;
      link.stuckAboveBytes = Infinity;
    }
    for (const end of this.#ends) end.resumeSending();
  }

  /** Silently blocks all existing pipes for good, as a firewall does that has lost its state. New pipes work. */
  forgetConnections(): void {
    for (const end of this.#ends) end.isForgotten = true;
  }

  /** After a process crash, the OS closes the process's pipes. After a power loss, they stay open at the peer. */
  crash(host: string, process: SimProcess, kind: CrashKind): void {
    if (kind === 'power') this.#poweredOffHosts.add(host);
    for (const end of [...this.#ends]) {
      if (end.process !== process) continue;
      if (kind === 'process') end.abandon();
      else this.#ends.delete(end);
    }
    for (const [name, listener] of this.#listeners) if (listener.process === process) this.#listeners.delete(name);
  }

  isPoweredOff(host: string): boolean {
    return this.#poweredOffHosts.has(host);
  }

  removeEnd(end: PipeEnd): void {
    this.#ends.delete(end);
  }

  async #listen(requested: Address, listener: ListenerEntry): Promise<PipeListener> {
    const address = { host: requested.host, port: requested.port === 0 ? this.#nextPort++ : requested.port };
    const name = formatAddress(address);
    if (this.#listeners.get(name)?.process.alive === true) {
      throw Object.assign(new Error(`${name} is taken`), { code: 'EADDRINUSE' });
    }
    this.#listeners.set(name, listener);
    return {
      address,
      close: async () => {
        if (this.#listeners.get(name) === listener) this.#listeners.delete(name);
      },
    };
  }

  #connect(from: string, process: SimProcess, address: Address, timeoutMs: number): Promise<Pipe> {
    const outbound = this.link(from, address.host);
    const inbound = this.link(address.host, from);
    return new Promise((resolve, reject) => {
      let hasTimedOut = false;
      const cancelTimeout = process.after(timeoutMs, () => {
        hasTimedOut = true;
        reject(Object.assign(new Error(`no answer from ${formatAddress(address)}`), { code: 'ETIMEDOUT' }));
      });
      const attempt = (): void => {
        if (hasTimedOut || !process.alive) return;
        if (outbound.cut || inbound.cut || this.isPoweredOff(address.host)) {
          this.scheduler.after(connectRetryMs, attempt);
          return;
        }
        const listener = this.#listeners.get(formatAddress(address));
        const responseDelayMs = this.random.between(...inbound.delayMs);
        if (listener === undefined || !listener.process.alive) {
          process.after(responseDelayMs, () => {
            cancelTimeout();
            reject(Object.assign(new Error(`nobody listens on ${formatAddress(address)}`), { code: 'ECONNREFUSED' }));
          });
          return;
        }
        const clientEnd = new PipeEnd(this, from, address.host, process);
        const serverEnd = new PipeEnd(this, address.host, from, listener.process);
        clientEnd.setPeer(serverEnd);
        serverEnd.setPeer(clientEnd);
        // Data must not arrive before the connection is established.
        serverEnd.notBeforeMs = this.scheduler.nowMs + responseDelayMs;
        this.#ends.add(clientEnd).add(serverEnd);
        process.after(responseDelayMs, () => {
          if (hasTimedOut) return clientEnd.close();
          cancelTimeout();
          resolve(clientEnd);
        });
        listener.process.whenRunning(() => listener.onPipe(serverEnd));
      };
      this.scheduler.after(this.random.between(...outbound.delayMs), attempt);
    });
  }
}

/** One end of a pipe, with its outgoing byte stream. */
class PipeEnd implements Pipe {
  onData: (bytes: Uint8Array) => void = () => {};
  onClose: () => void = () => {};
  readonly process: SimProcess;
  /** The earliest time of the next delivery. */
  notBeforeMs = 0;
  isForgotten = false;
  readonly #network: SimPipeNetwork;
  readonly #from: string;
  readonly #to: string;
  readonly #link: Link;
  #peer: PipeEnd | null = null;
  /** Writes that are waiting for the wire, oldest first. The first is being transmitted. */
  readonly #sendQueue: Uint8Array[] = [];
  #sendQueueBytes = 0;
  /** Undelivered writes that have left the send queue, oldest first. Null marks the close. */
  #queue: (Uint8Array | null)[] = [];
  #queueBytes = 0;
  /** Number of scheduled deliveries. Each delivers whatever is then at the head of the queue. */
  #scheduled = 0;
  /** `closing`: closed locally, but `onClose` has not been called yet. No data is sent or received. */
  #state: 'open' | 'closing' | 'closed' = 'open';

  constructor(network: SimPipeNetwork, from: string, to: string, process: SimProcess) {
    this.#network = network;
    this.#from = from;
    this.#to = to;
    this.#link = network.link(from, to);
    this.process = process;
  }

  setPeer(peer: PipeEnd): void {
    this.#peer = peer;
  }

  get queuedBytes(): number {
    return Math.max(0, this.#sendQueueBytes + this.#queueBytes - windowBytes);
  }

  write(pieces: readonly Uint8Array[]): void {
    if (this.#state !== 'open' || !this.process.alive) return;
    const bytes = new Uint8Array(Buffer.concat(pieces));
    if (this.#network.random.below(1_000_000) < this.#link.garblePpm) this.#network.random.flipBit(bytes);
    if (bytes.length === 0) return;
    if (this.#link.wire.bytesPerMs === Infinity && this.#sendQueue.length === 0) return this.#send(bytes);
    this.#sendQueueBytes += bytes.length;
    if (this.#sendQueue.push(bytes) === 1) this.#transmitSegment();
  }

  #transmitSegment(): void {
    const { scheduler } = this.#network;
    const [head] = this.#sendQueue;
    if (head === undefined) return;
    const segment = head.subarray(0, segmentBytes);
    scheduler.at(this.#link.wire.transmit(segment.length, scheduler.nowMs), () => {
      // A close or a power loss discards the send queue.
      if (this.#state !== 'open' || !this.process.alive) return;
      if (segment.length === head.length) this.#sendQueue.shift();
      else this.#sendQueue[0] = head.subarray(segment.length);
      this.#sendQueueBytes -= segment.length;
      this.#send(segment);
      this.#transmitSegment();
    });
  }

  close(): void {
    if (this.#state !== 'open') return;
    this.#state = 'closing';
    this.#sendClose();
    this.#scheduleOnClose(0);
  }

  /** Closes the pipe as the OS does after its process has died. */
  abandon(): void {
    if (this.#state !== 'closed') this.#sendClose();
    this.#state = 'closed';
  }

  /** Retries the delivery of held bytes after the link may have healed. */
  resumeSending(): void {
    while (this.#scheduled < this.#queue.length) this.#schedule(this.#network.random.between(...this.#link.delayMs));
  }

  /** Sends the close to the peer, either after the queued data or in place of it. */
  #sendClose(): void {
    if (this.#network.random.chance(0.5)) {
      this.#queue = [];
      this.#queueBytes = 0;
    }
    this.#send(null);
  }

  #send(piece: Uint8Array | null): void {
    this.#queue.push(piece);
    this.#queueBytes += piece?.length ?? 0;
    this.#schedule(this.#network.random.between(...this.#link.delayMs));
  }

  #schedule(delayMs: number): void {
    const { scheduler } = this.#network;
    this.notBeforeMs = Math.max(scheduler.nowMs + delayMs, this.notBeforeMs);
    this.#scheduled++;
    scheduler.at(this.notBeforeMs, () => {
      this.#scheduled--;
      this.#deliverNext();
    });
  }

  /** Delivers the head of the queue. If it is stuck, it waits for `resumeSending`. */
  #deliverNext(): void {
    const peer = this.#peer;
    const head = this.#queue[0];
    if (this.isForgotten) return;
    if (peer === null || head === undefined || this.#link.cut || (head?.length ?? 0) > this.#link.stuckAboveBytes)
      return;
    if (!peer.process.alive) {
      this.#reset();
      return;
    }
    this.#queue.shift();
    if (head === null) {
      peer.#scheduleOnClose(0);
      this.#removeIfDone();
      return;
    }
    const chunk = this.#splitOrCoalesce(head);
    this.#queueBytes -= chunk.length;
    peer.process.whenRunning(() => {
      if (peer.#state === 'open') peer.onData(chunk);
    });
  }

  /** Randomly splits a write, or coalesces it with the next one. */
  #splitOrCoalesce(head: Uint8Array): Uint8Array {
    const { random } = this.#network;
    const next = this.#queue[0];
    if (next && random.chance(1 / 8) && next.length <= this.#link.stuckAboveBytes) {
      this.#queue.shift();
      return new Uint8Array(Buffer.concat([head, next]));
    }
    if (head.length < 2 || !random.chance(1 / 8)) return head;
    const splitOffset = 1 + random.below(head.length - 1);
    this.#queue.unshift(head.subarray(splitOffset));
    // Schedule an extra delivery for the remainder. Order is preserved, since every delivery takes the head of the
    // queue.
    this.#schedule(random.between(0, 0.2));
    return head.slice(0, splitOffset);
  }

  /**
   * The peer process is dead, so its OS resets the connection, provided that the host has power and the return link is
   * up.
   */
  #reset(): void {
    if (this.#network.isPoweredOff(this.#to) || this.#network.link(this.#to, this.#from).cut) return;
    this.#queue = [];
    this.#queueBytes = 0;
    this.#scheduleOnClose(this.#network.random.between(...this.#link.delayMs));
  }

  #scheduleOnClose(delayMs: number): void {
    this.process.after(delayMs, () => {
      if (this.#state === 'closed') return;
      this.#state = 'closed';
      this.#removeIfDone();
      this.onClose();
    });
  }

  #removeIfDone(): void {
    if (this.#state === 'closed' && this.#queue.length === 0) this.#network.removeEnd(this);
  }
}

const formatAddress = (address: Address): string => `${address.host}:${address.port}`;
