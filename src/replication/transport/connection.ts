/**
 * A framed connection over one pipe. It reads frames and responds to pings, and closes after an idle timeout or on
 * malformed input. Each pong is a receipt for all bytes read so far. `onClosed` is called exactly once with the reason, whichever side closed the connection.
 */
import { limits } from '../../common/limits.ts';
import type { Clock } from '../../platform/clock.ts';
import type { Pipe } from '../../platform/pipe.ts';
import type { OutgoingStream } from './delivery.ts';
import { FrameError } from './frame-header.ts';
import { FrameReader, type Frame } from './frame.ts';
import { decodeSignal, encodeLargePing, encodeSignal, maxHandshakeBytes, type Signal } from './handshake.ts';
import type { Channel, PeerRejection } from './transport.ts';

export interface ConnectionEvents {
  /** Handles a handshake signal. May throw a `FrameError`, which closes the connection. */
  onSignal(signal: Signal): void;
  /** Handles a frame that holds a peer message. May throw a `FrameError`, which closes the connection. */
  onMessage(frame: Frame): void;
  /** `isProtocolError` is true if this node closed the connection because the peer sent invalid input. */
  onClosed(reason: string, isProtocolError: boolean): void;
}

export const closedByPeerReason = 'connection closed by peer';

const pingFrame = encodeSignal({ signal: 'ping' });

export interface AdmissionOptions {
  readonly channel: Channel;
  /** The dialer sends messages and pings. The listener sends only pongs. */
  readonly role: 'dialer' | 'listener';
}

export const idleTimeoutsMs = { control: limits.controlSilenceMs, bulk: limits.bulkSilenceMs } as const;
/**
 * The longest time for which a listener leaves bytes unconfirmed. On a slow link, pings wait behind messages, so
 * unsolicited pongs also keep the dialer from closing a connection that is still delivering data.
 */
const receiptDelaysMs = { control: 2 * limits.pingMs, bulk: limits.bulkReceiptMs } as const;

export class Connection implements OutgoingStream {
  readonly #pipe: Pipe;
  readonly #clock: Clock;
  readonly #reader: FrameReader;
  readonly #events: ConnectionEvents;
  #isOpen = true;
  #isAdmitted = false;
  #lastActivityMs: number;
  #lastCheckMs: number;
  #lastQueuedBytes = 0;
  #sentBytes = 0;
  #confirmedBytes = 0;
  #receivedBytes = 0;
  /** Null unless this is an admitted listener. */
  #receiptDelayMs: number | null = null;
  #cancelReceipt: (() => void) | null = null;
  #largePing: { readonly endOffset: number; readonly onDelivered: () => void } | null = null;
  #cancelTimer: () => void;

  constructor(pipe: Pipe, clock: Clock, events: ConnectionEvents) {
    this.#pipe = pipe;
    this.#clock = clock;
    this.#events = events;
    this.#reader = new FrameReader({ maxFrameBytes: maxHandshakeBytes, onFrame: (frame) => this.#handleFrame(frame) });
    this.#lastActivityMs = this.#lastCheckMs = clock.monotonicMs();
    this.#cancelTimer = clock.after(limits.connectTimeoutMs, () => this.close('handshake timed out'));
    pipe.onData = (bytes) => this.#receive(bytes);
    pipe.onClose = () => this.close(closedByPeerReason);
  }

  get queuedBytes(): number {
    return this.#pipe.queuedBytes;
  }

  get isOpen(): boolean {
    return this.#isOpen;
  }

  get sentBytes(): number {
    return this.#sentBytes;
  }

  get confirmedBytes(): number {
    return this.#confirmedBytes;
  }

  /** The bytes of entries and other payloads that have arrived, including those of an incomplete message. */
  get receivedBodyBytes(): number {
    return this.#reader.totalBodyBytes;
  }

  /** Marks the peer as admitted, which allows large frames and starts the idle timer. */
  admit({ channel, role }: AdmissionOptions): void {
    this.#isAdmitted = true;
    this.#reader.setMaxFrameBytes(limits.frameBytesMax);
    this.#cancelTimer();
    this.#lastActivityMs = this.#lastCheckMs = this.#clock.monotonicMs();
    this.#scheduleIdleCheck(idleTimeoutsMs[channel], role === 'dialer');
    if (role === 'dialer') return;
    this.#receiptDelayMs = receiptDelaysMs[channel];
    // The previous release relies on receipts only once it has seen one.
    if (channel === 'bulk') this.#sendPong();
  }

  send(chunks: readonly Uint8Array[]): void {
    if (!this.#isOpen) return;
    for (const chunk of chunks) this.#sentBytes += chunk.length;
    this.#pipe.write(chunks);
  }

  sendSignal(signal: Signal): void {
    this.send(encodeSignal(signal));
  }

  /** Tests whether the link carries large packets. Calls `onDelivered` only if it does. */
  sendLargePing(onDelivered: () => void): void {
    this.send(encodeLargePing());
    this.#largePing = { endOffset: this.#sentBytes, onDelivered };
  }

  /** Sends a rejection and lets the peer close the connection, because closing it here could discard the rejection. */
  reject({ code, sentence: message }: PeerRejection): void {
    this.sendSignal({ signal: 'refuse', code, sentence: message });
    this.#reader.stop();
    this.#cancelTimer();
    this.#cancelTimer = this.#clock.after(limits.connectTimeoutMs, () => this.close(message));
  }

  close(reason: string, isProtocolError = false): void {
    if (!this.#isOpen) return;
    this.#isOpen = false;
    this.#cancelTimer();
    this.#cancelReceipt?.();
    this.#reader.stop();
    this.#pipe.close();
    this.#events.onClosed(reason, isProtocolError);
  }

  #receive(bytes: Uint8Array): void {
    if (!this.#isOpen) return;
    this.#lastActivityMs = this.#clock.monotonicMs();
    this.#receivedBytes += bytes.length;
    if (this.#receiptDelayMs !== null)
      this.#cancelReceipt ??= this.#clock.after(this.#receiptDelayMs, () => this.#sendPong());
    try {
      this.#reader.push(bytes);
    } catch (error) {
      if (!(error instanceof FrameError)) throw error;
      this.close(`protocol error: ${error.message}`, true);
    }
  }

  #sendPong(): void {
    this.#cancelReceipt?.();
    this.#cancelReceipt = null;
    this.sendSignal({ signal: 'pong', received: this.#receivedBytes });
  }

  #handleFrame(frame: Frame): void {
    const signal = decodeSignal(frame);
    if (signal === null) {
      if (!this.#isAdmitted) throw new FrameError('message received before the handshake');
      this.#events.onMessage(frame);
    } else if (signal.signal === 'ping') this.#sendPong();
    else if (signal.signal !== 'pong') this.#events.onSignal(signal);
    else this.#handlePong(signal.received);
  }

  #handlePong(receivedBytes: number): void {
    this.#confirmedBytes = Math.min(receivedBytes, this.#sentBytes);
    const ping = this.#largePing;
    if (ping === null || receivedBytes < ping.endOffset) return;
    this.#largePing = null;
    ping.onDelivered();
  }

  #scheduleIdleCheck(idleTimeoutMs: number, shouldSendPings: boolean): void {
    this.#cancelTimer = this.#clock.after(limits.pingMs, () => {
      const nowMs = this.#clock.monotonicMs();
      const queuedBytes = this.#pipe.queuedBytes;
      // A shrinking queue shows that the peer is reading. A late check means that this process was paused, not the
      // peer, so it also resets the idle timer.
      if (queuedBytes < this.#lastQueuedBytes || nowMs - this.#lastCheckMs > 2 * limits.pingMs)
        this.#lastActivityMs = nowMs;
      this.#lastQueuedBytes = queuedBytes;
      this.#lastCheckMs = nowMs;
      if (nowMs - this.#lastActivityMs > idleTimeoutMs) {
        this.close(`no data received for ${idleTimeoutMs} ms`);
        return;
      }
      if (shouldSendPings) this.send(pingFrame);
      this.#scheduleIdleCheck(idleTimeoutMs, shouldSendPings);
    });
  }
}
