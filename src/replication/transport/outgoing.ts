/**
 * The connection that this node dials to one peer, for one channel, and dials again whenever it ends. Each round tries
 * all addresses of the peer, one after the other. Between rounds the node waits: 50 ms at first, then twice as long
 * each time, up to 2 s, with jitter. A welcome by the peer sets the wait back to 50 ms. This node sends messages on the
 * connection; the peer sends only signals.
 */
import { Backoff } from '../../platform/backoff.ts';
import { limits } from '../../common/limits.ts';
import type { Clock } from '../../platform/clock.ts';
import { type Address, formatAddress, type Pipe, type PipeNetwork, type TlsIdentity } from '../../platform/pipe.ts';
import type { Random } from '../../platform/random.ts';
import type { NodeId } from '../../raft/types.ts';
import { Connection, silenceMsOf } from './connection.ts';
import { FrameError } from './fields.ts';
import { impostureOf, type Signal, strangerOf } from './handshake.ts';
import type { Channel, Hello, Refusal } from './transport.ts';

export interface OutgoingOptions {
  /** The node that should answer; null at the address of `--join`, where any member may. */
  readonly peer: NodeId | null;
  readonly channel: Channel;
  /** Every address where the peer may be, the likeliest first. Asked at every attempt. */
  readonly addresses: () => readonly Address[];
  readonly network: PipeNetwork;
  readonly clock: Clock;
  readonly random: Random;
  /** This node's hello, asked at every attempt. */
  readonly hello: () => Hello;
  /** Why the peer's hello is not acceptable, or null. */
  readonly refusal: (hello: Hello) => Refusal | null;
  readonly onUp: (hello: Hello, proof: TlsIdentity | undefined) => void;
  /** Only after `onUp`. */
  readonly onDown: (reason: string) => void;
  /** The peer is at none of its addresses. */
  readonly onFailed: (reasons: string) => void;
  /** One side refused the other, and the peer is at none of its other addresses. */
  readonly onRefused: (refusal: Refusal, byPeer: boolean) => void;
}

const queueBytesMax = { control: limits.controlQueueBytesMax, bulk: limits.bulkQueueBytesMax } as const;

export class Outgoing {
  readonly #options: OutgoingOptions;
  #connection: Connection | null = null;
  /** What the peer proved when the connection began. */
  #proof: TlsIdentity | undefined;
  /** The peer's hello, from its welcome until the connection ends. */
  #welcome: Hello | null = null;
  readonly #backoff = new Backoff(limits.reconnectMsMin, limits.reconnectMsMax);
  #cancelWait: (() => void) | null = null;
  #dialing = false;
  /** The address of the connection, or of the attempt at one. */
  #address = '';
  /** The addresses where the peer is not, and why. Once the peer was found elsewhere, the next round skips them. */
  readonly #failures = new Map<string, string>();
  /** The first refusal of this round. One by the peer replaces one by a node that now has the peer's old address. */
  #refusal: { readonly refusal: Refusal; readonly byPeer: boolean } | null = null;
  #closed = false;

  constructor(options: OutgoingOptions) {
    this.#options = options;
  }

  /** The peer as it last presented itself; null while the connection is not up. */
  get welcome(): Hello | null {
    return this.#welcome;
  }

  /** Dials now, unless there is a connection or an attempt already. */
  dial(): void {
    if (this.#closed || this.#dialing || this.#connection !== null) return;
    this.#cancelWait?.();
    this.#cancelWait = null;
    const address = this.#nextAddress;
    if (address === undefined) {
      this.#dialLater();
      return;
    }
    this.#address = formatAddress(address);
    this.#dialing = true;
    this.#options.network.connect(address, { timeoutMs: limits.connectTimeoutMs }).then(
      (pipe) => {
        this.#dialing = false;
        if (this.#closed) pipe.close();
        else this.#open(pipe);
      },
      (error: unknown) => {
        this.#dialing = false;
        this.#failed(error instanceof Error ? error.message : String(error));
      },
    );
  }

  get #nextAddress(): Address | undefined {
    return this.#options.addresses().find((address) => !this.#failures.has(formatAddress(address)));
  }

  /** The peer is not at this address: tries the next one at once. When none is left, the round is over. */
  #failed(reason: string): void {
    if (this.#closed) return;
    this.#failures.set(this.#address, reason);
    if (this.#nextAddress !== undefined) {
      this.dial();
      return;
    }
    const reasons = [...new Set(this.#failures.values())].toSorted().join('; ');
    const refusal = this.#refusal;
    this.#failures.clear();
    this.#refusal = null;
    if (refusal !== null) this.#backoff.saturate();
    this.#dialLater();
    if (refusal === null) this.#options.onFailed(reasons);
    else this.#options.onRefused(refusal.refusal, refusal.byPeer);
  }

  /** The peer is known to be up: dials now, and tries all of its addresses again. */
  met(): void {
    this.#failures.clear();
    this.dial();
  }

  /** Whether `bytes` more may be queued: the connection is up and its queue not full. */
  hasRoom(bytes: number): boolean {
    if (this.#connection === null || this.#welcome === null) return false;
    return this.#connection.queuedBytes + bytes <= queueBytesMax[this.#options.channel];
  }

  /** Queues the pieces of a frame. False when there is no room for them. */
  send(pieces: readonly Uint8Array[]): boolean {
    const bytes = pieces.reduce((sum, piece) => sum + piece.length, 0);
    if (!this.hasRoom(bytes)) return false;
    this.#connection?.send(pieces);
    return true;
  }

  /** Ends the connection and dials again after the shortest wait. */
  renew(reason: string): void {
    this.#backoff.reset();
    if (this.#connection === null) this.met();
    else {
      this.#failures.clear();
      this.#connection.close(reason);
    }
  }

  close(reason: string): void {
    this.#closed = true;
    this.#cancelWait?.();
    this.#connection?.close(reason);
  }

  #open(pipe: Pipe): void {
    const { peer, channel, clock, hello } = this.#options;
    const connection = new Connection(pipe, clock, {
      signal: (signal) => this.#onSignal(connection, signal),
      message: () => {
        throw new FrameError('a message on a connection that only carries answers');
      },
      closed: (reason) => this.#onClosed(reason),
    });
    this.#connection = connection;
    this.#proof = pipe.identity;
    const refusal = strangerOf(pipe.identity);
    if (refusal !== null) {
      this.#noteRefusal(refusal, false);
      connection.refuse(refusal);
      return;
    }
    connection.sendSignal({ signal: 'hello', to: peer, channel, hello: hello() });
  }

  #onSignal(connection: Connection, signal: Signal): void {
    switch (signal.signal) {
      case 'welcome': {
        if (this.#welcome !== null) throw new FrameError('a second welcome');
        const refusal = impostureOf(this.#proof, signal.hello.node) ?? this.#options.refusal(signal.hello);
        if (refusal !== null) {
          this.#noteRefusal(refusal, false);
          connection.refuse(refusal);
          return;
        }
        this.#backoff.reset();
        this.#refusal = null;
        this.#welcome = signal.hello;
        connection.admit({ silenceMs: silenceMsOf[this.#options.channel], pings: true });
        this.#options.onUp(signal.hello, this.#proof);
        return;
      }
      case 'refuse':
        this.#noteRefusal(signal, true);
        connection.close(signal.sentence);
        return;
      case 'hello':
      case 'ping':
      case 'pong':
        throw new FrameError(`a ${signal.signal} out of place`);
      default:
        signal satisfies never;
    }
  }

  #noteRefusal(refusal: Refusal, byPeer: boolean): void {
    if (this.#refusal === null || isAstray(this.#refusal.refusal)) this.#refusal = { refusal, byPeer };
  }

  #onClosed(reason: string): void {
    const wasUp = this.#welcome !== null;
    this.#connection = null;
    this.#welcome = null;
    if (wasUp) {
      this.#dialLater();
      this.#options.onDown(reason);
    } else this.#failed(reason);
  }

  #dialLater(): void {
    if (this.#closed || this.#cancelWait !== null) return;
    // Half of the wait is random, so that nodes that were cut off together do not all dial at the same time.
    const half = Math.ceil(this.#backoff.next() / 2);
    const delayMs = half + this.#options.random.below(half);
    this.#cancelWait = this.#options.clock.after(delayMs, () => {
      this.#cancelWait = null;
      this.dial();
    });
  }
}

/** Another node than the peer answered. */
const isAstray = ({ code }: Refusal): boolean => code === 'misdirected' || code === 'same-name';
