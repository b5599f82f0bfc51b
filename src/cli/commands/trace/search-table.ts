/**
 * The result table of `quorate trace search`. Rows are printed as their traces are found, so column widths depend only
 * on the terminal's width.
 */
import type { TraceOverview } from '../../../common/api-types.ts';
import { formatDuration, pluralize } from '../../../common/format.ts';
import { nsPerMs } from '../../../common/units.ts';
import { formatLocalDate, formatLocalTime, formatShortTime } from '../../output/local-time.ts';
import { renderSparkline, downsample, sumNumbers } from '../../output/sparkline.ts';
import { sanitizeForTerminal, getDisplayWidth, truncateToWidth, createColorizer } from '../../output/terminal-text.ts';
import type { ApiResponse } from '../../../api/v1/client-types.ts';

export interface SearchTableOptions {
  readonly width: number;
  readonly color: boolean;
  /**
   * Omits the date and most of the trace ID from each row. This suits interactive use, where a trace is opened by its
   * row number. Otherwise each row has everything that another program needs.
   */
  readonly isCompact: boolean;
  /** Defaults to the local zone. */
  readonly timeZone?: string | null;
}

const minRootWidth = 12;
/** The column of other services is omitted if less width than this remains. */
const minWidthForServices = 50;

/** Abbreviates a trace ID to its last digits, because some systems start trace IDs with a timestamp. */
export const abbreviateTraceId = (traceId: string): string => `…${traceId.slice(-8)}`;

export class SearchTable {
  readonly #options: SearchTableOptions;
  readonly #colorize: ReturnType<typeof createColorizer>;
  /** The widths of the columns for the root span and for the other services. */
  readonly #rootWidth: number;
  readonly #servicesWidth: number;
  #lastPrintedDate: string;

  constructor(options: SearchTableOptions) {
    this.#options = options;
    this.#lastPrintedDate = formatLocalDate(Date.now(), options.timeZone);
    this.#colorize = createColorizer(options.color);
    const availableWidth = options.width - getDisplayWidth(this.#padCells('', '', '', '', '', '').join('  ')) - 2;
    this.#rootWidth =
      availableWidth < minWidthForServices ? Math.max(minRootWidth, availableWidth) : Math.floor(availableWidth * 0.6);
    this.#servicesWidth = Math.max(0, availableWidth - this.#rootWidth - 2);
  }

  renderHeader(): string {
    const cells = this.#padCells(
      '',
      (this.#options.timeZone ?? null) === null ? 'TIME (LOCAL)' : 'TIME',
      'TRACE',
      'DURATION',
      'SPANS',
      'ERR',
    );
    cells.push(...(this.#servicesWidth === 0 ? ['ROOT'] : ['ROOT'.padEnd(this.#rootWidth), 'OTHER SERVICES']));
    return this.#colorize('dim', cells.join('  '));
  }

  renderRow(rowNumber: number, trace: TraceOverview): string {
    const { traceId, startNs, durationNs, root, spans, errors, services } = trace;
    const startMs = Number(BigInt(startNs) / nsPerMs);
    const time = formatLocalTime(startMs, this.#options.timeZone);
    const { isCompact } = this.#options;
    const cells = this.#padCells(
      String(rowNumber),
      isCompact ? time.slice(11) : time,
      isCompact ? abbreviateTraceId(traceId) : traceId,
      formatDuration(BigInt(durationNs)),
      String(spans),
      errors === 0 ? '-' : String(errors),
    );
    if (errors > 0) cells.push(this.#colorize('red', cells.pop() ?? ''));
    cells.push(this.#renderRootCell(trace));
    if (this.#servicesWidth > 0) {
      const otherServices = services.map(([name]) => name).filter((name) => name !== root?.service);
      cells.push(
        this.#colorize('dim', truncateToWidth(sanitizeForTerminal(otherServices.join(', ')), this.#servicesWidth)),
      );
    }
    return `${this.#renderDateLine(startMs)}${cells.join('  ').trimEnd()}`;
  }

  #padCells(rowNumber: string, time: string, id: string, duration: string, spans: string, errors: string): string[] {
    const { isCompact } = this.#options;
    return [
      rowNumber.padStart(3),
      time.padEnd(isCompact ? 12 : 23),
      id.padEnd(isCompact ? 9 : 32),
      duration.padStart(8),
      spans.padStart(5),
      errors.padStart(3),
    ];
  }

  #renderRootCell({ root, spans }: TraceOverview): string {
    const missingRootLabel = spans === 0 ? '(log records only)' : '(no root span)';
    const service = root === null ? '' : sanitizeForTerminal(root.service);
    const text = truncateToWidth(
      root === null ? missingRootLabel : `${service} ${sanitizeForTerminal(root.name)}`,
      this.#rootWidth,
    );
    const pad = this.#servicesWidth === 0 ? '' : ' '.repeat(Math.max(0, this.#rootWidth - getDisplayWidth(text)));
    return this.#colorize('cyan', text.slice(0, service.length)) + text.slice(service.length) + pad;
  }

  /** Compact rows show only the time of day, so a separate line marks each change of date. */
  #renderDateLine(startMs: number): string {
    const date = formatLocalDate(startMs, this.#options.timeZone);
    if (!this.#options.isCompact || date === this.#lastPrintedDate) return '';
    this.#lastPrintedDate = date;
    return `${this.#colorize('bold', date)}\n`;
  }
}

/** The response of `GET /api/v1/traces/histogram`. */
export type Histogram = Pick<ApiResponse<'getSpanHistogram'>, 'fromMs' | 'stepMs' | 'counts' | 'errors' | 'searchedTo'>;

const maxHistogramColumns = 60;

/** Returns a line such as `13:00 ▁▂█▅ 14:00  1,234 spans, 12 errors`, or null if there are no spans. */
export function renderHistogram(histogram: Histogram, { width, color, timeZone }: SearchTableOptions): string | null {
  const { stepMs, searchedTo: countedFromNs } = histogram;
  const countedFromMs = countedFromNs === null ? 0 : Number(BigInt(countedFromNs) / nsPerMs);
  const firstStep = Math.max(0, Math.floor((countedFromMs - histogram.fromMs) / stepMs));
  const counts = histogram.counts.slice(firstStep);
  const total = sumNumbers(counts);
  if (total === 0) return null;
  const errors = histogram.errors.slice(firstStep);
  const fromMs = histogram.fromMs + firstStep * stepMs;
  const [fromLabel, toLabel] = [
    formatShortTime(fromMs, timeZone),
    formatShortTime(fromMs + counts.length * stepMs, timeZone),
  ];
  const errorCount = sumNumbers(errors);
  const summary = pluralize(total, 'span') + (errorCount === 0 ? '' : `, ${pluralize(errorCount, 'error')}`);
  const columns = Math.max(
    8,
    Math.min(maxHistogramColumns, width - fromLabel.length - toLabel.length - summary.length - 4),
  );
  const errorsPerColumn = downsample(errors, columns);
  const colorize = createColorizer(color);
  const bars = [...renderSparkline(downsample(counts, columns))].map((bar, index) =>
    (errorsPerColumn[index] ?? 0) > 0 ? colorize('red', bar) : bar,
  );
  return `${fromLabel} ${bars.join('')} ${toLabel}  ${summary}`;
}
