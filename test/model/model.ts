/**
 * The reference model: what a deployment must contain, according to the manual. It has no notion of nodes, cells or
 * files, because every configuration gives the same guarantees. Log records follow the same rules as spans, so
 * they are listed among them. Traces are identified by tenant and ID, so every rule applies to each tenant
 * separately. Time is counted in whole hours.
 */
import { parseTraceKey } from '../support/trace-keys.ts';
import type { Configuration } from './configurations.ts';
import type { Span } from './workload.ts';

/**
 * - `stored`: must be readable.
 * - `unknown`: may be readable. Only a restore produces this state.
 * - `expired`: must become unreadable.
 * - `deleted`: must be unreadable now, and must eventually leave every file.
 */
type SpanState = 'stored' | 'unknown' | 'expired' | 'deleted';

export interface ModelSpan extends Span {
  state: SpanState;
  /** Null if the client was not authenticated. */
  readonly writer: string | null;
  readonly storedHour: number;
  /** Whether a search without the archive must find the span. */
  isInLog: boolean;
  /** The earliest and the latest hour at which the archive drops the span. Null until it is archived. */
  archive: { keptUntilHour: number; goneFromHour: number } | null;
}

/** The part of the model that a backup captures. */
export interface Snapshot {
  readonly hour: number;
  readonly spans: ReadonlySet<ModelSpan>;
  /** The traces under a legal hold. */
  readonly holds: ReadonlySet<string>;
  readonly deleted: ReadonlySet<string>;
}

export class Model {
  readonly spans: ModelSpan[] = [];
  readonly deleted = new Set<string>();
  holds = new Set<string>();
  hour = 0;
  readonly #configuration: Configuration;

  constructor(configuration: Configuration) {
    this.#configuration = configuration;
  }

  /** Returns the keys of the traces that have a span that satisfies the predicate. */
  listTraces(predicate: (span: ModelSpan) => boolean = () => true): string[] {
    return [...new Set(this.spans.filter(predicate).map(({ trace }) => trace))];
  }

  /** Returns the distinct IDs of all traces. */
  listTraceIds(): string[] {
    return [...new Set(this.spans.map(({ trace }) => parseTraceKey(trace).traceId))];
  }

  /** Returns the traces of other tenants that have the same ID. */
  listTracesWithSameId(trace: string): string[] {
    const { traceId } = parseTraceKey(trace);
    return this.listTraces((span) => span.trace !== trace && span.trace.startsWith(traceId));
  }

  isWithinRetention({ storedHour }: ModelSpan): boolean {
    return this.hour - storedHour < this.#configuration.retentionHours;
  }

  export(spans: readonly Span[], writer: string | null): void {
    for (const span of spans) {
      const state = this.deleted.has(span.trace) ? 'deleted' : 'stored';
      this.spans.push({ ...span, state, writer, storedHour: this.hour, isInLog: true, archive: null });
    }
  }

  /** A deletion removes whole traces, including spans that arrive later. */
  delete(traces: readonly string[]): void {
    for (const trace of traces) this.deleted.add(trace);
    for (const span of this.spans) if (this.deleted.has(span.trace)) span.state = 'deleted';
  }

  hold(trace: string): void {
    this.holds.add(trace);
  }

  release(trace: string): void {
    this.holds.delete(trace);
    this.#expire();
  }

  advance(hours: number): void {
    this.hour += hours;
    if (this.#configuration.hasArchive)
      for (const span of this.spans.filter(({ archive }) => archive === null))
        span.archive = {
          keptUntilHour: this.#computeExpiry(span, ({ state }) => state === 'stored'),
          goneFromHour: span.state === 'unknown' ? Infinity : this.#computeExpiry(span, () => true),
        };
    this.#expire();
  }

  snapshot(): Snapshot {
    return { hour: this.hour, spans: new Set(this.spans), holds: new Set(this.holds), deleted: new Set(this.deleted) };
  }

  /** Deletions and archived spans survive a restore. `holds` are the holds in force afterward. */
  restore(backup: Snapshot, holds: ReadonlySet<string>): void {
    for (const span of this.spans.filter(({ state }) => state !== 'deleted')) {
      if (span.archive === null && !backup.spans.has(span)) span.state = 'unknown';
      // A restore can bring back a hold that was released after the backup, and the spans of an archive file that is
      // newer than the backup.
      const isHeldAgain = holds.has(span.trace) && !this.holds.has(span.trace);
      const isInNewerFile = span.archive !== null && span.storedHour >= backup.hour;
      if (span.state === 'expired' && (isHeldAgain || isInNewerFile)) span.state = 'unknown';
      // The restored cluster may have no record of a newer file. It then counts the file's age from the end of the day
      // in the file name, so the file can be kept up to a day longer.
      if (span.archive !== null && isInNewerFile) span.archive.goneFromHour += 25;
      if (!backup.spans.has(span)) span.isInLog = false;
    }
    this.holds = new Set(holds);
    this.#expire();
  }

  /** The spans of a trace that arrive in the same hour are kept for the longest period of any of their services. */
  #computeExpiry(span: ModelSpan, isIncluded: (other: ModelSpan) => boolean): number {
    const { keepDays, keepDaysByTenant } = this.#configuration;
    const tenantDays = keepDaysByTenant[parseTraceKey(span.trace).tenant] ?? {};
    const days = this.spans
      .filter((other) => other.trace === span.trace && other.storedHour === span.storedHour && isIncluded(other))
      .map(({ service }) => tenantDays[service] ?? tenantDays['*'] ?? keepDays[service] ?? keepDays['*'] ?? Infinity);
    return span.storedHour + 24 * Math.max(0, ...days);
  }

  /** A part with a longer period keeps the other parts of its trace for as long as it is kept itself. */
  #computeGoneFromHour(span: ModelSpan): number {
    const getPeriodHours = (part: ModelSpan): number => this.#computeExpiry(part, () => true) - part.storedHour;
    // After a restore, the span's file may lack the longer-lived spans of its hour.
    const shortestHours = (span.archive?.keptUntilHour ?? 0) - span.storedHour;
    const longerParts = this.spans.filter((part) => part.trace === span.trace && getPeriodHours(part) > shortestHours);
    return Math.max(...[span, ...longerParts].map(({ archive }) => archive?.goneFromHour ?? 0));
  }

  #expire(): void {
    for (const span of this.spans) {
      span.isInLog &&= this.isWithinRetention(span);
      if (span.state === 'deleted' || this.holds.has(span.trace) || span.isInLog) continue;
      if (this.hour >= this.#computeGoneFromHour(span) && !this.isWithinRetention(span)) span.state = 'expired';
      else if (span.state === 'stored' && this.hour >= (span.archive?.keptUntilHour ?? 0)) span.state = 'unknown';
    }
  }
}
