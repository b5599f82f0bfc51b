/**
 * The table of `quorate trace search`. Each row is printed when its trace is found, so the widths of the columns depend
 * on the terminal alone.
 */
import type { TraceOverview } from '../../../common/api-types.ts';
import { formatDuration } from '../../../common/format.ts';
import { nsPerMs } from '../../../common/units.ts';
import { formatLocalDate, formatLocalTime, formatShortTime } from '../../output/local-time.ts';
import { renderSparkline, downsample, sumNumbers } from '../../output/sparkline.ts';
import { sanitize, getDisplayWidth, truncateToWidth, createPainter } from '../../output/terminal-text.ts';
import { count } from './trace-tree.ts';

export interface SearchTableOptions {
  readonly width: number;
  readonly colour: boolean;
  /**
   * Rows leave out the day and most of the trace id. For people who can open a trace by its number: otherwise each row
   * has all that another program needs.
   */
  readonly isShort: boolean;
}

const rootColumnsMin = 12;
/** With less room than this, the other services are left out. */
const detailColumnsMin = 50;

/** The last digits, because some systems begin all ids of a day alike. */
export const shortId = (traceId: string): string => `…${traceId.slice(-8)}`;

export class SearchTable {
  readonly #options: SearchTableOptions;
  readonly #paint: ReturnType<typeof createPainter>;
  /** Columns for the root span, and for the other services. */
  readonly #root: number;
  readonly #others: number;
  #day = formatLocalDate(Date.now());

  constructor(options: SearchTableOptions) {
    this.#options = options;
    this.#paint = createPainter(options.colour);
    const room = options.width - getDisplayWidth(this.#cells('', '', '', '', '', '').join('  ')) - 2;
    this.#root = room < detailColumnsMin ? Math.max(rootColumnsMin, room) : Math.floor(room * 0.6);
    this.#others = Math.max(0, room - this.#root - 2);
  }

  header(): string {
    const cells = this.#cells('', 'TIME (LOCAL)', 'TRACE', 'DURATION', 'SPANS', 'ERR');
    cells.push(...(this.#others === 0 ? ['ROOT'] : ['ROOT'.padEnd(this.#root), 'OTHER SERVICES']));
    return this.#paint('dim', cells.join('  '));
  }

  row(number: number, trace: TraceOverview): string {
    const { traceId, startNs, durationNs, root, spans, errors, services } = trace;
    const startMs = Number(BigInt(startNs) / nsPerMs);
    const time = formatLocalTime(startMs);
    const { isShort } = this.#options;
    const cells = this.#cells(
      String(number),
      isShort ? time.slice(11) : time,
      isShort ? shortId(traceId) : traceId,
      formatDuration(BigInt(durationNs)),
      String(spans),
      errors === 0 ? '-' : String(errors),
    );
    if (errors > 0) cells.push(this.#paint('red', cells.pop() ?? ''));
    cells.push(this.#rootCell(root));
    if (this.#others > 0) {
      const others = services.map(([name]) => name).filter((name) => name !== root?.service);
      cells.push(this.#paint('dim', truncateToWidth(sanitize(others.join(', ')), this.#others)));
    }
    return `${this.#dayLine(startMs)}${cells.join('  ').trimEnd()}`;
  }

  #cells(number: string, time: string, id: string, duration: string, spans: string, errors: string): string[] {
    const { isShort } = this.#options;
    return [
      number.padStart(3),
      time.padEnd(isShort ? 12 : 23),
      id.padEnd(isShort ? 9 : 32),
      duration.padStart(8),
      spans.padStart(5),
      errors.padStart(3),
    ];
  }

  #rootCell(root: TraceOverview['root']): string {
    const service = root === null ? '' : sanitize(root.service);
    const text = truncateToWidth(root === null ? '(no root span)' : `${service} ${sanitize(root.name)}`, this.#root);
    const pad = this.#others === 0 ? '' : ' '.repeat(Math.max(0, this.#root - getDisplayWidth(text)));
    return this.#paint('cyan', text.slice(0, service.length)) + text.slice(service.length) + pad;
  }

  /** The rows show only the time of day, so a line says when the day changes. */
  #dayLine(startMs: number): string {
    const day = formatLocalDate(startMs);
    if (!this.#options.isShort || day === this.#day) return '';
    this.#day = day;
    return `${this.#paint('bold', day)}\n`;
  }
}

/** The answer of `GET /api/v1/traces/histogram`. */
export interface Histogram {
  readonly fromMs: number;
  readonly stepMs: number;
  readonly counts: readonly number[];
  readonly errors: readonly number[];
  /** Nanoseconds; spans that started before were not counted. null: all were. */
  readonly searchedTo: string | null;
}

const histogramColumnsMax = 60;

/** For example `13:00 ▁▂█▅ 14:00  1234 spans, 12 errors`; null if there is nothing to show. */
export function renderHistogram(histogram: Histogram, { width, colour }: SearchTableOptions): string | null {
  const { stepMs, searchedTo } = histogram;
  const countedMs = searchedTo === null ? 0 : Number(BigInt(searchedTo) / nsPerMs);
  const first = Math.max(0, Math.floor((countedMs - histogram.fromMs) / stepMs));
  const counts = histogram.counts.slice(first);
  const total = sumNumbers(counts);
  if (total === 0) return null;
  const errors = histogram.errors.slice(first);
  const fromMs = histogram.fromMs + first * stepMs;
  const [from, to] = [formatShortTime(fromMs), formatShortTime(fromMs + counts.length * stepMs)];
  const sum = [count(total, 'span'), count(sumNumbers(errors), 'error')].filter((part) => part !== '').join(', ');
  const columns = Math.max(8, Math.min(histogramColumnsMax, width - from.length - to.length - sum.length - 4));
  const failed = downsample(errors, columns);
  const paint = createPainter(colour);
  const bars = [...renderSparkline(downsample(counts, columns))].map((bar, index) =>
    (failed[index] ?? 0) > 0 ? paint('red', bar) : bar,
  );
  return `${from} ${bars.join('')} ${to}  ${sum}`;
}
