/**
 * One run of `quorate import`: reads sources, sends what they hold, notes how far it came, and says what was left out. One
 * damaged line, span or file costs only itself, and is named.
 */
import { createReadStream } from 'node:fs';
import { resolve } from 'node:path';
import { crc32 } from 'node:zlib';
import { hourMs, MiB } from '../../common/units.ts';
import { CommandError } from '../command.ts';
import { ProgressBar } from '../output/progress-bar.ts';
import { sanitize } from '../output/terminal-text.ts';
import type { Period } from './known-stores.ts';
import { Note } from './notes.ts';
import { type Piece, readPieces } from './read-pieces.ts';
import { periodsLeft, type RunningStore } from './running-store.ts';
import { SpanSender } from './send-spans.ts';
import { count, PieceError, translate, type Translated } from './to-otlp.ts';
import { SourceError, unpacked } from './unpack.ts';

/** How long the cluster, or a program, may be away. */
export const awayMsMax = 600_000;
/** Pieces that are translated together. */
const togetherBytes = MiB;
const chunkBytes = MiB;
/** Faults of one source that are shown. */
const faultsShown = 5;

export interface File {
  /** `-` is the standard input. */
  readonly path: string;
  readonly bytes: number;
  readonly changedAtMs: number;
  /** Not a pipe. */
  readonly isFile: boolean;
}

/** How much of a file is acknowledged. */
interface Place {
  readonly pieces: number;
  /** Of all these pieces, one behind the other. Another file has another one. */
  readonly checksum: number;
  /** Those of the file, once it was read to its end. */
  readonly bytes?: number;
  readonly changedAtMs?: number;
}
const start: Place = { pieces: 0, checksum: 0 };

/** A checkpoint. `hasLosses` lets a resumed import fail for what an interrupted one skipped. */
type Checkpoint<Position> = Position & { readonly hasLosses?: boolean };

const counted = (number: number | string, what: string): string =>
  `${number} ${what}${String(number) === '1' ? '' : 's'}`;

export class ImportRun {
  readonly #url: string;
  readonly #clusterId: string | null;
  readonly #bar = new ProgressBar();
  readonly #sender: SpanSender;
  readonly #others = new Map<string, number>();
  readonly #warnings = new Map<string, number>();
  readonly #notes: { write(): void; remove(): void }[] = [];
  #faults = 0;
  /** Pieces that could not be translated. */
  #unreadable = 0;
  #source: RunningStore | null = null;
  #hadLosses = false;
  #goesOn = false;
  /** When a wait for the cluster was told last. */
  #toldAtMs = -Infinity;

  constructor(url: string, clusterId: string | null) {
    this.#url = url;
    this.#clusterId = clusterId;
    this.#sender = new SpanSender({ url, awayMsMax, onWait: (why) => this.#tellWait(why) });
  }

  async files(files: readonly File[]): Promise<void> {
    const total = files.reduce((sum, { bytes }) => sum + bytes, 0);
    let done = 0;
    for (const file of files) {
      await this.#file(file, (bytes) => this.#show(file.path, done + bytes, total));
      done += file.bytes;
    }
    await this.#sender.flush();
  }

  async #file(file: File, progress: (bytes: number) => void): Promise<void> {
    const { path, bytes, changedAtMs, isFile } = file;
    const name = path === '-' ? 'The standard input' : path;
    const note = this.#note<Checkpoint<Place>>(path === '-' ? path : resolve(path));
    const before: Checkpoint<Place> = note.read() ?? start;
    if (isFile && before.bytes === bytes && before.changedAtMs === changedAtMs) {
      this.#resume(before);
      return;
    }
    let place = start;
    const fault = this.#faultsOf(name);
    const read = async function* (this: void): AsyncGenerator<Piece, void, undefined> {
      let taken = 0;
      const stream = path === '-' ? process.stdin : createReadStream(path, { highWaterMark: chunkBytes });
      const chunks = async function* (): AsyncGenerator<Buffer, void, undefined> {
        for await (const chunk of stream as AsyncIterable<Buffer>) {
          yield chunk;
          progress((taken += chunk.length));
        }
      };
      yield* readPieces(unpacked(chunks()));
    };
    const pending = new Together(async (pieces, then) => this.#send(pieces, fault, then));
    try {
      for await (const piece of read()) {
        if (piece.fault !== null) {
          if (place.pieces >= before.pieces) fault(piece.where, piece.fault);
          continue;
        }
        const reached: Place = { pieces: place.pieces + 1, checksum: crc32(piece.bytes, place.checksum) };
        place = reached;
        if (reached.pieces > before.pieces) await pending.add(piece, () => note.reached(this.#checkpoint(reached)));
        else if (reached.pieces === before.pieces) {
          if (reached.checksum !== before.checksum) break;
          this.#resume(before);
        }
      }
    } catch (error) {
      if (!(error instanceof SourceError) && !(error instanceof Error && 'syscall' in error)) throw error;
      fault('', error instanceof SourceError ? error.message : `cannot be read (${error.message})`);
    }
    const isOther =
      place.pieces < before.pieces || (place.pieces === before.pieces && place.checksum !== before.checksum);
    if (isOther) {
      note.remove();
      if (isFile) return this.#file(file, progress);
      throw new CommandError(
        `${name} is not what it was when its import was stopped. Run the command again: it begins with the first trace.`,
      );
    }
    await pending.flush();
    if (place.pieces === 0 && fault.count === 0) this.#tell(`${name} is empty.`);
    await this.#sender.add([], () => {
      note.reached(this.#checkpoint({ ...place, ...(isFile ? { bytes, changedAtMs } : {}) }));
      note.write();
    });
  }

  async store(store: RunningStore, from: string, lastMs: number): Promise<void> {
    const { name } = store;
    const note = this.#note<Checkpoint<Period>>(from);
    const before = note.read();
    const nowMs = Date.now();
    // Some clocks are ahead.
    const whole = { fromMs: nowMs - lastMs, toMs: nowMs + hourMs };
    // Newer traces can still get spans, so the next import asks for them again.
    const sureMs = nowMs - hourMs;
    this.#source = store;
    if (before !== null) this.#resume(before);
    const fault = this.#faultsOf(name);
    const pending = new Together(async (pieces, then) => this.#send(pieces, fault, then));
    let reportedGaps = 0;
    for (const period of periodsLeft(whole, before)) {
      const isNewer = before !== null && period.toMs === whole.toMs;
      const done = async (downToMs: number): Promise<void> => {
        await pending.flush();
        await this.#sender.flush();
        this.#show(
          `${name}, down to ${new Date(downToMs).toISOString()}`,
          whole.toMs - downToMs,
          whole.toMs - whole.fromMs,
        );
        for (const gap of [...store.gaps].slice(reportedGaps)) fault('', gap);
        reportedGaps = store.gaps.size;
        if (!isNewer) note.reached(this.#checkpoint({ fromMs: downToMs, toMs: sureMs }));
        else if (downToMs === period.fromMs) note.reached(this.#checkpoint({ fromMs: before.fromMs, toMs: sureMs }));
      };
      for await (const piece of store.traces(period, done)) await pending.add(piece, () => undefined);
    }
  }

  #resume({ hasLosses = false }: Checkpoint<object>): void {
    this.#goesOn = true;
    this.#hadLosses ||= hasLosses;
  }

  #checkpoint<Position extends object>(position: Position): Checkpoint<Position> {
    return { ...position, hasLosses: this.#hasLosses };
  }

  get #hasLosses(): boolean {
    return this.#hadLosses || this.#faults + this.#sender.rejected.size > 0;
  }

  /** Ends the process after a signal. */
  stop(): void {
    this.interrupted();
    this.#tell('Stopped. Run the same command again: it goes on here.');
    process.exit(130);
  }

  interrupted(): void {
    this.#bar.clear();
    for (const note of this.#notes) note.write();
  }

  /** Says what was sent, and what was not. */
  end(): void {
    this.#bar.clear();
    for (const note of this.#notes) note.remove();
    const { spans, traces, rejected } = this.#sender;
    const rest = this.#goesOn ? ' An import that was stopped had sent the others.' : '';
    process.stdout.write(
      spans === 0
        ? `Nothing was sent to ${this.#url}.${rest}\n`
        : `${counted(spans, 'span')} of ${counted(traces, 'trace')} ${spans === 1 ? 'was' : 'were'} sent to ${this.#url}.${rest}\n`,
    );
    if (this.#source !== null) {
      const { name, counts } = this.#source;
      const skipped = counts.missing + this.#unreadable;
      process.stdout.write(
        `Found ${counted(counts.found, 'trace')} in ${name}: ${counts.found - skipped} imported, ${skipped} skipped.\n`,
      );
    }
    if (this.#hadLosses)
      process.stdout.write(
        'The interrupted import skipped some data. Run the command again to retry everything and list what is missing.\n',
      );
    for (const [warning, warnedSpans] of this.#warnings)
      process.stdout.write(`Warning: ${counted(warnedSpans, 'span')} had ${warning}.\n`);
    for (const [reason, rejectedSpans] of rejected)
      process.stdout.write(`Rejected: ${counted(rejectedSpans, 'span')}, because ${sanitize(reason)}.\n`);
    for (const [signal, exports] of this.#others)
      process.stdout.write(`Left out: ${counted(exports, 'export')} with ${signal}. Quorate stores traces.\n`);
    if (this.#hasLosses) process.exitCode = 1;
  }

  #note<Kept extends object>(source: string): Note<Kept> {
    const note = new Note<Kept>(source, this.#clusterId);
    this.#notes.push(note);
    return note;
  }

  async #send(pieces: readonly Piece[], fault: (where: string, what: string) => void, then: () => void): Promise<void> {
    const translated: Translated[] = [];
    try {
      translated.push(translate(pieces));
    } catch (error) {
      if (!(error instanceof PieceError)) throw error;
      // One by one, to name the right one.
      for (const piece of pieces) {
        try {
          translated.push(translate([piece]));
        } catch (reason) {
          if (!(reason instanceof PieceError)) throw reason;
          this.#unreadable += 1;
          fault(piece.where, reason.message);
        }
      }
    }
    for (const { rejected, others, warnings, truncated } of translated) {
      for (const traceId of truncated)
        fault(`trace ${traceId}`, 'Jaeger truncated this trace, so part of it is missing');
      for (const [warning, spans] of warnings) count(this.#warnings, warning, spans);
      for (const [reason, spans] of rejected) count(this.#sender.rejected, reason, spans);
      for (const [signal, exports] of others) count(this.#others, signal, exports);
    }
    await this.#sender.add(
      translated.flatMap(({ requests }) => requests),
      then,
    );
  }

  /** Names what cannot be read of a source. */
  #faultsOf(name: string): ((where: string, what: string) => void) & { readonly count: number } {
    const told = (where: string, what: string): void => {
      this.#faults += 1;
      told.count += 1;
      if (told.count <= faultsShown) this.#tell(where === '' ? `${name} ${what}.` : `${name}, ${where}: ${what}.`);
      else if (told.count === faultsShown + 1) this.#tell(`${name} has more such places, which are left out, too.`);
    };
    told.count = 0;
    return told;
  }

  #tell(message: string): void {
    this.#bar.clear();
    process.stderr.write(`${sanitize(message)}\n`);
  }

  #tellWait(why: string): void {
    const nowMs = performance.now();
    if (nowMs - this.#toldAtMs < 30_000) return;
    this.#toldAtMs = nowMs;
    this.#tell(`${why.replace(/\.$/, '')}. The import waits, and goes on by itself.`);
  }

  #show(what: string, done: number, total: number): void {
    const text = `${this.#sender.spans} spans sent: ${sanitize(what)}`;
    if (total > 0) this.#bar.show(text, done, total);
    else this.#bar.showStatus(text);
  }
}

/** Gathers small pieces of one form. */
class Together {
  readonly #send: (pieces: readonly Piece[], then: () => void) => Promise<void>;
  #pieces: Piece[] = [];
  #bytes = 0;
  #then = (): void => undefined;

  constructor(send: (pieces: readonly Piece[], then: () => void) => Promise<void>) {
    this.#send = send;
  }

  /** `then` is called once this piece, and all before it, are acknowledged. */
  async add(piece: Piece, then: () => void): Promise<void> {
    if (this.#pieces[0]?.form !== piece.form || this.#bytes + piece.bytes.length > togetherBytes) await this.flush();
    this.#pieces.push(piece);
    this.#bytes += piece.bytes.length;
    this.#then = then;
  }

  async flush(): Promise<void> {
    const [pieces, then] = [this.#pieces, this.#then];
    this.#pieces = [];
    this.#bytes = 0;
    if (pieces.length > 0) await this.#send(pieces, then);
  }
}
