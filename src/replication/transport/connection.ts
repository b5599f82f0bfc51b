/**
 * A framed connection over one pipe. It reads frames and responds to pings, and closes after an idle timeout or on
 * malformed input. `onClosed` is called exactly once with the reason, whichever side closed the connection.
 */
import { limits } from '../../common/limits.ts';
import type { Clock } from '../../platform/clock.ts';
import type { Pipe } from '../../platform/pipe.ts';
import { FrameReader, type Frame } from './frame.ts';
import { decodeSignal, encodeSignal, maxHandshakeBytes, type Signal } from './handshake.ts';
import type { PeerRejection } from './transport.ts';
import { FrameError } from './frame-header.ts';

export interface ConnectionEvents {
  /** Handles a handshake signal. May throw a `FrameError`, which closes the connection. */
  onSignal(signal: Signal): void;
  /** Handles a frame that holds a peer message. May throw a `FrameError`, which closes the connection. */
  onMessage(frame: Frame): void;
  /** `isProtocolError` is true if this node closed the connection because the peer sent invalid input. */
  onClosed(reason: string, isProtocolError: boolean): void;
}

const pingFrame = encodeSignal({ signal: 'ping' });
const pongFrame = encodeSignal({ signal: 'pong' });

export class Connection {
  readonly #pipe: Pipe;
  readonly #clock: Clock;
  readonly #reader: FrameReader;
  readonly #events: ConnectionEvents;
  #isOpen = true;
  #isAdmitted = false;
  #lastActivityMs: number;
  #lastCheckMs: number;
  #lastQueuedBytes = 0;
  /** When the last pong was sent. Null unless this is an admitted connection on which the peer sends the pings. */
  #lastPongMs: number | null = null;
  #cancelTimer: () => void;

  constructor(pipe: Pipe, clock: Clock, events: ConnectionEvents) {
    this.#pipe = pipe;
    this.#clock = clock;
    this.#events = events;
    this.#reader = new FrameReader({ maxFrameBytes: maxHandshakeBytes, onFrame: (frame) => this.#handleFrame(frame) });
    this.#lastActivityMs = this.#lastCheckMs = clock.monotonicMs();
    this.#cancelTimer = clock.after(limits.connectTimeoutMs, () => this.close('handshake timed out'));
    pipe.onData = (bytes) => this.#receive(bytes);
    pipe.onClose = () => this.close('connection closed by peer');
  }

  get queuedBytes(): number {
    return this.#pipe.queuedBytes;
  }

  /** Marks the peer as admitted, which allows large frames and starts the idle timer. */
  admit(options: { readonly idleTimeoutMs: number; readonly shouldSendPings: boolean }): void {
    this.#isAdmitted = true;
    this.#reader.setMaxFrameBytes(limits.frameBytesMax);
    this.#cancelTimer();
    this.#lastActivityMs = this.#lastCheckMs = this.#clock.monotonicMs();
    if (!options.shouldSendPings) this.#lastPongMs = this.#lastActivityMs;
    this.#scheduleIdleCheck(options.idleTimeoutMs, options.shouldSendPings);
  }

  send(chunks: readonly Uint8Array[]): void {
    if (this.#isOpen) this.#pipe.write(chunks);
  }

  sendSignal(signal: Signal): void {
    this.send(encodeSignal(signal));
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
    this.#reader.stop();
    this.#pipe.close();
    this.#events.onClosed(reason, isProtocolError);
  }

  #receive(bytes: Uint8Array): void {
    if (!this.#isOpen) return;
    this.#lastActivityMs = this.#clock.monotonicMs();
    try {
      this.#reader.push(bytes);
    } catch (error) {
      if (!(error instanceof FrameError)) throw error;
      this.close(`protocol error: ${error.message}`, true);
    }
    // On a slow link, the peer's pings wait behind its messages, and a socket reports no progress until a whole write
    // has completed. An unsolicited pong keeps the peer from closing a connection that is still delivering data.
    if (this.#lastPongMs !== null && this.#lastActivityMs - this.#lastPongMs > 2 * limits.pingMs) this.#sendPong();
  }

  #sendPong(): void {
    if (this.#lastPongMs !== null) this.#lastPongMs = this.#lastActivityMs;
    this.send(pongFrame);
  }

  #handleFrame(frame: Frame): void {
    const signal = decodeSignal(frame);
    if (signal === null) {
      if (!this.#isAdmitted) throw new FrameError('message received before the handshake');
      this.#events.onMessage(frame);
    } else if (signal.signal === 'ping') this.#sendPong();
    else if (signal.signal !== 'pong') this.#events.onSignal(signal);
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

/** The idle timeout of each channel. */
export const idleTimeoutsMs = { control: limits.controlSilenceMs, bulk: limits.bulkSilenceMs } as const;
