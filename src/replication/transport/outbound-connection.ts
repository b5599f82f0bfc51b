/**
 * The outbound connection to one peer on one channel, which is redialed whenever it closes. Each round tries all of the
 * peer's addresses in order. Rounds are separated by an exponential backoff with jitter, from 50 ms to 2 s, which a
 * successful handshake resets. This node sends messages on the connection, and the peer sends only signals.
 */
import { toError } from '../../common/errors.ts';
import { limits } from '../../common/limits.ts';
import { Backoff } from '../../platform/backoff.ts';
import type { Clock } from '../../platform/clock.ts';
import { type Address, formatAddress, type Pipe, type PipeNetwork, type TlsIdentity } from '../../platform/pipe.ts';
import type { Random } from '../../platform/random.ts';
import type { NodeId } from '../../raft/types.ts';
import { Connection } from './connection.ts';
import { type Delivery, failedDelivery, StreamDelivery } from './delivery.ts';
import { FrameError } from './frame-header.ts';
import { checkCertificateName, type Signal, checkTlsAuthentication } from './handshake.ts';
import type { Channel, Hello, PeerRejection } from './transport.ts';

export interface OutboundConnectionOptions {
  /** The expected node, or null for the `--join` address, where any member may respond. */
  readonly peer: NodeId | null;
  readonly channel: Channel;
  /** The peer's candidate addresses, most likely first. Called for every attempt. */
  readonly getAddresses: () => readonly Address[];
  readonly network: PipeNetwork;
  readonly clock: Clock;
  readonly random: Random;
  /** This node's hello. Called for every attempt. */
  readonly getHello: () => Hello;
  /** Returns the reason for rejecting the peer's hello, or null to accept it. */
  readonly checkHello: (hello: Hello) => PeerRejection | null;
  readonly onUp: (hello: Hello, identity: TlsIdentity | undefined) => void;
  /** Called only after `onUp`. */
  readonly onDown: (reason: string) => void;
  /** Called when the peer is unreachable at all of its addresses. */
  readonly onFailed: (reasons: string) => void;
  /** Called when one side rejected the other, and the peer is unreachable at all of its other addresses. */
  readonly onRejected: (rejection: PeerRejection, isFromPeer: boolean) => void;
}

const maxQueueBytes = { control: limits.controlQueueBytesMax, bulk: limits.bulkQueueBytesMax } as const;

export class OutboundConnection {
  readonly #options: OutboundConnectionOptions;
  #connection: Connection | null = null;
  /** The peer's TLS identity on the current connection. */
  #identity: TlsIdentity | undefined;
  #peerHello: Hello | null = null;
  readonly #backoff = new Backoff(limits.reconnectMsMin, limits.reconnectMsMax);
  #cancelRedial: (() => void) | null = null;
  #isDialing = false;
  /** The address of the current connection or attempt. */
  #address = '';
  /** The addresses that have failed, with the reasons. If the peer is reached elsewhere, the next round skips them. */
  readonly #failuresByAddress = new Map<string, string>();
  /**
   * The first rejection in this round. If it came from another node that has taken over the peer's old address, a later
   * rejection replaces it.
   */
  #rejection: { readonly reason: PeerRejection; readonly isFromPeer: boolean } | null = null;
  #isClosed = false;

  constructor(options: OutboundConnectionOptions) {
    this.#options = options;
  }

  /** The peer's hello, or null while the connection is not established. */
  get peerHello(): Hello | null {
    return this.#peerHello;
  }

  /** Dials immediately, unless a connection or an attempt already exists. */
  dial(): void {
    if (this.#isClosed || this.#isDialing || this.#connection !== null) return;
    this.#cancelRedial?.();
    this.#cancelRedial = null;
    // The address of the last connection may have left the list, so that only those remain that failed before it.
    if (this.#nextAddress === undefined) this.#failuresByAddress.clear();
    const address = this.#nextAddress;
    if (address === undefined) {
      this.#scheduleRedial();
      return;
    }
    this.#address = formatAddress(address);
    this.#isDialing = true;
    this.#options.network.connect(address, { timeoutMs: limits.connectTimeoutMs }).then(
      (pipe) => {
        this.#isDialing = false;
        if (this.#isClosed) pipe.close();
        else this.#open(pipe);
      },
      (error: unknown) => {
        this.#isDialing = false;
        this.#onAttemptFailed(toError(error).message);
      },
    );
  }

  get #nextAddress(): Address | undefined {
    return this.#options.getAddresses().find((address) => !this.#failuresByAddress.has(formatAddress(address)));
  }

  /** Records a failure at the current address and tries the next one immediately. The round ends when none is left. */
  #onAttemptFailed(reason: string): void {
    if (this.#isClosed) return;
    this.#failuresByAddress.set(this.#address, reason);
    if (this.#nextAddress !== undefined) {
      this.dial();
      return;
    }
    const reasons = [...new Set(this.#failuresByAddress.values())].toSorted().join('; ');
    const rejection = this.#rejection;
    this.#failuresByAddress.clear();
    this.#rejection = null;
    if (rejection !== null) this.#backoff.saturate();
    this.#scheduleRedial();
    if (rejection === null) this.#options.onFailed(reasons);
    else this.#options.onRejected(rejection.reason, rejection.isFromPeer);
  }

  /** Dials immediately and retries all addresses. Call it when the peer is known to be up. */
  redialNow(): void {
    this.#failuresByAddress.clear();
    this.dial();
  }

  /** Whether the connection is established and its queue has room for `bytes`. */
  hasRoom(bytes: number): boolean {
    if (this.#connection === null || this.#peerHello === null) return false;
    return this.#connection.queuedBytes + bytes <= maxQueueBytes[this.#options.channel];
  }

  /** Queues the chunks of a frame. Returns false if there is no room. */
  send(chunks: readonly Uint8Array[]): boolean {
    const bytes = chunks.reduce((sum, chunk) => sum + chunk.length, 0);
    if (!this.hasRoom(bytes)) return false;
    this.#connection?.send(chunks);
    return true;
  }

  /** See `Connection.sendLargePing`. */
  sendLargePing(onDelivered: () => void): void {
    this.#connection?.sendLargePing(onDelivered);
  }

  /** Tracks all that has been sent so far. */
  trackDelivery(): Delivery {
    return this.#connection === null || this.#peerHello === null
      ? failedDelivery
      : new StreamDelivery(this.#connection);
  }

  /** Closes the connection and redials after the minimum backoff. */
  reconnect(reason: string): void {
    this.#backoff.reset();
    if (this.#connection === null) this.redialNow();
    else {
      this.#failuresByAddress.clear();
      this.#connection.close(reason);
    }
  }

  close(reason: string): void {
    this.#isClosed = true;
    this.#cancelRedial?.();
    this.#connection?.close(reason);
  }

  #open(pipe: Pipe): void {
    const { peer, channel, clock, getHello } = this.#options;
    const connection = new Connection(pipe, clock, {
      onSignal: (signal) => this.#onSignal(connection, signal),
      onMessage: () => {
        throw new FrameError('unexpected message on an outbound connection');
      },
      onClosed: (reason) => this.#onClosed(reason),
    });
    this.#connection = connection;
    this.#identity = pipe.identity;
    const rejection = checkTlsAuthentication(pipe.identity);
    if (rejection !== null) this.#rejectPeer(connection, rejection);
    else connection.sendSignal({ signal: 'hello', to: peer, channel, hello: getHello() });
  }

  #onSignal(connection: Connection, signal: Signal): void {
    switch (signal.signal) {
      case 'welcome': {
        if (this.#peerHello !== null) throw new FrameError('duplicate welcome signal');
        const rejection =
          checkCertificateName(this.#identity, signal.hello.node) ?? this.#options.checkHello(signal.hello);
        if (rejection !== null) return this.#rejectPeer(connection, rejection);
        this.#backoff.reset();
        this.#rejection = null;
        this.#peerHello = signal.hello;
        connection.admit({ channel: this.#options.channel, role: 'dialer' });
        this.#options.onUp(signal.hello, this.#identity);
        return;
      }
      case 'refuse':
        this.#recordRejection(signal, true);
        connection.close(signal.sentence);
        return;
      case 'hello':
      case 'ping':
      case 'pong':
        throw new FrameError(`unexpected ${signal.signal} signal`);
      default:
        signal satisfies never;
    }
  }

  #rejectPeer(connection: Connection, rejection: PeerRejection): void {
    this.#recordRejection(rejection, false);
    connection.reject(rejection);
  }

  #recordRejection(rejection: PeerRejection, isFromPeer: boolean): void {
    if (this.#rejection === null || isWrongNode(this.#rejection.reason))
      this.#rejection = { reason: rejection, isFromPeer };
  }

  #onClosed(reason: string): void {
    const wasUp = this.#peerHello !== null;
    this.#connection = null;
    this.#peerHello = null;
    if (wasUp) {
      this.#scheduleRedial();
      this.#options.onDown(reason);
    } else this.#onAttemptFailed(reason);
  }

  #scheduleRedial(): void {
    if (this.#isClosed || this.#cancelRedial !== null) return;
    // Randomize half of the delay, so that nodes that were disconnected together do not redial together.
    const halfDelayMs = Math.ceil(this.#backoff.nextDelayMs() / 2);
    const delayMs = halfDelayMs + this.#options.random.below(halfDelayMs);
    this.#cancelRedial = this.#options.clock.after(delayMs, () => {
      this.#cancelRedial = null;
      this.dial();
    });
  }
}

/** Whether a node other than the expected peer responded. */
const isWrongNode = ({ code }: PeerRejection): boolean => code === 'misdirected' || code === 'same-name';
