/**
 * One pipe that carries frames. It reads them and answers pings. It closes when nothing has moved for too long, or when
 * the peer sends something malformed. `closed` is called once, with the reason, whichever side closed the connection.
 */
import { limits } from '../../common/limits.ts';
import type { Clock } from '../../platform/clock.ts';
import type { Pipe } from '../../platform/pipe.ts';
import { FrameReader, type Frame } from './frame.ts';
import { decodeSignal, encodeSignal, handshakeBytesMax, type Signal } from './handshake.ts';
import type { Refusal } from './transport.ts';
import { FrameError } from './fields.ts';

export interface ConnectionEvents {
  /** May throw a FrameError, which closes the connection. */
  signal(signal: Signal): void;
  /** May throw a FrameError, which closes the connection. */
  message(frame: Frame): void;
  /** @param cutOff whether this node closed it because of what the peer sent */
  closed(reason: string, cutOff: boolean): void;
}

const ping = encodeSignal({ signal: 'ping' });
const pong = encodeSignal({ signal: 'pong' });

export class Connection {
  readonly #pipe: Pipe;
  readonly #clock: Clock;
  readonly #reader: FrameReader;
  readonly #events: ConnectionEvents;
  #open = true;
  #admitted = false;
  #movedMs: number;
  #lastCheckMs: number;
  #lastQueued = 0;
  #cancelTimer: () => void;

  constructor(pipe: Pipe, clock: Clock, events: ConnectionEvents) {
    this.#pipe = pipe;
    this.#clock = clock;
    this.#events = events;
    this.#reader = new FrameReader({ frameBytesMax: handshakeBytesMax, onFrame: (frame) => this.#take(frame) });
    this.#movedMs = this.#lastCheckMs = clock.monotonicMs();
    this.#cancelTimer = clock.after(limits.connectTimeoutMs, () =>
      this.close('the other side did not identify itself in time'),
    );
    pipe.onData = (bytes) => this.#receive(bytes);
    pipe.onClose = () => this.close('the other side closed it');
  }

  get queuedBytes(): number {
    return this.#pipe.queuedBytes;
  }

  /** The peer is admitted: takes large frames from now on, and begins to measure silence. */
  admit(options: { readonly silenceMs: number; readonly pings: boolean }): void {
    this.#admitted = true;
    this.#reader.allow(limits.frameBytesMax);
    this.#cancelTimer();
    this.#movedMs = this.#lastCheckMs = this.#clock.monotonicMs();
    this.#watch(options.silenceMs, options.pings);
  }

  send(pieces: readonly Uint8Array[]): void {
    if (this.#open) this.#pipe.write(pieces);
  }

  sendSignal(signal: Signal): void {
    this.send(encodeSignal(signal));
  }

  /** Sends the refusal, and lets the peer close the connection: closing it here could lose the refusal. */
  refuse({ code, sentence: message }: Refusal): void {
    this.sendSignal({ signal: 'refuse', code, sentence: message });
    this.#reader.stop();
    this.#cancelTimer();
    this.#cancelTimer = this.#clock.after(limits.connectTimeoutMs, () => this.close(message));
  }

  close(reason: string, cutOff = false): void {
    if (!this.#open) return;
    this.#open = false;
    this.#cancelTimer();
    this.#reader.stop();
    this.#pipe.close();
    this.#events.closed(reason, cutOff);
  }

  #receive(bytes: Uint8Array): void {
    if (!this.#open) return;
    this.#movedMs = this.#clock.monotonicMs();
    try {
      this.#reader.push(bytes);
    } catch (error) {
      if (!(error instanceof FrameError)) throw error;
      this.close(`it sent ${error.message}`, true);
    }
  }

  #take(frame: Frame): void {
    const signal = decodeSignal(frame);
    if (signal === null) {
      if (!this.#admitted) throw new FrameError('a message before it said who it is');
      this.#events.message(frame);
    } else if (signal.signal === 'ping') this.send(pong);
    else if (signal.signal !== 'pong') this.#events.signal(signal);
  }

  #watch(silenceMs: number, pings: boolean): void {
    this.#cancelTimer = this.#clock.after(limits.pingMs, () => {
      const nowMs = this.#clock.monotonicMs();
      const queued = this.#pipe.queuedBytes;
      // A shrinking queue shows that the peer reads. After a late check, count anew: this process paused, not the peer.
      if (queued < this.#lastQueued || nowMs - this.#lastCheckMs > 2 * limits.pingMs) this.#movedMs = nowMs;
      this.#lastQueued = queued;
      this.#lastCheckMs = nowMs;
      if (nowMs - this.#movedMs > silenceMs) {
        this.close(`nothing came for ${silenceMs} ms`);
        return;
      }
      if (pings) this.send(ping);
      this.#watch(silenceMs, pings);
    });
  }
}

/** How long a connection of this channel may be silent. */
export const silenceMsOf = { control: limits.controlSilenceMs, bulk: limits.bulkSilenceMs } as const;
