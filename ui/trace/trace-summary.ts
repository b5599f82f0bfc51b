/** The summary at the top of a trace: where its time went, and whether it is complete. */
import { pluralize, formatDuration, formatTime, type TimeZone } from '../format.ts';
import type { UntracedGap } from './gaps.ts';
import type { TraceSource } from './worker-protocol.ts';
import { findMainRoot, hasSpanId, noIndex, formatSpanLabel, type Trace } from './trace.ts';
import type { CriticalPath } from './critical-path.ts';

export interface BottleneckSummary {
  readonly text: string;
  /** The operation's first span on the critical path, or `noIndex`. */
  readonly span: number;
  /** Number of the operation's spans on the critical path. */
  readonly callCount: number;
}

/** Describes the operation with the most self time on the critical path. */
export function summarizeBottleneck(trace: Trace, { root, selfNs }: CriticalPath): BottleneckSummary {
  const totalNs = root === noIndex ? 0 : (trace.durationNs[root] as number);
  if (totalNs === 0) return { text: 'This trace has no measurable duration.', span: noIndex, callCount: 0 };
  const selfNsByOperation = new Float64Array(trace.operationCount);
  const callCounts = new Uint32Array(trace.operationCount);
  const firstSpans = new Int32Array(trace.operationCount).fill(noIndex);
  for (const span of trace.order) {
    const ns = selfNs[span] as number;
    if (ns === 0) continue;
    const operationId = trace.operation[span] as number;
    selfNsByOperation[operationId] = (selfNsByOperation[operationId] as number) + ns;
    callCounts[operationId] = (callCounts[operationId] as number) + 1;
    if (firstSpans[operationId] === noIndex) firstSpans[operationId] = span;
  }
  const topOperation = selfNsByOperation.indexOf(selfNsByOperation.reduce((a, b) => Math.max(a, b)));
  const ns = selfNsByOperation[topOperation] as number;
  const callCount = callCounts[topOperation] as number;
  const span = firstSpans[topOperation] as number;
  const basis = isRootMissing(trace) ? 'the longest subtree' : 'the time';
  // Rounding must not claim all of the time, or none of it.
  const percent = Math.min(ns < totalNs ? 99 : 100, Math.round((100 * ns) / totalNs)) || '<1';
  const spanLabel = formatSpanLabel(trace, span);
  const isLeaf = trace.firstChild[span] === noIndex;
  const duration = `${formatDuration(ns / callCount)}${isLeaf ? '' : ' of self time'}`;
  const text = `${percent}% of ${basis} was spent in ${
    callCount > 1
      ? `${pluralize(callCount, 'call')} to ${spanLabel} (${duration} on average)`
      : `${spanLabel}${isLeaf ? '' : ' itself'} (${duration})`
  }.`;
  return { text, span, callCount };
}

/** The extent of the whole trace is shown only if it exceeds the root's duration by more than this fraction. */
const minOverhangFraction = 1 / 20;

/** Whether the trace lacks its root span, in which case the duration of the request is unknown. */
export function isRootMissing(trace: Trace): boolean {
  const root = findMainRoot(trace);
  return root === noIndex || trace.isOrphan[root] === 1;
}

/** Returns the duration shown in lists: that of the root span, or the extent of all spans if the root is missing. */
export const getTraceDurationNs = (trace: Trace): number =>
  isRootMissing(trace) ? trace.extentNs : (trace.durationNs[findMainRoot(trace)] as number);

/** Returns the duration, followed by the extent of all spans if that is noticeably longer. */
export function formatTraceDuration(trace: Trace): string {
  const durationNs = getTraceDurationNs(trace);
  const duration = formatDuration(durationNs);
  return trace.extentNs <= (1 + minOverhangFraction) * durationNs || isRootMissing(trace)
    ? duration
    : `${duration} (${formatDuration(trace.extentNs)} end to end)`;
}

export const describeGap = ({ fromNs, untilNs }: UntracedGap): string =>
  `(${formatDuration(untilNs - fromNs)} untraced)`;

export interface CompletenessSummary {
  readonly severity: 'good' | 'warn';
  readonly text: string;
}

/** Describes whether spans are missing, and whether they may still arrive. */
export function summarizeCompleteness(
  trace: Trace,
  source: TraceSource,
  isLoaded: boolean,
  zone: TimeZone,
): CompletenessSummary {
  if (!isLoaded) return { severity: 'warn', text: `${pluralize(trace.spanCount, 'span')} loaded so far.` };
  const { node, isLinearizable, askedMs: requestedAtMs, unsettled: undrainedMembers, warnings = [] } = source;
  const isArchiveUnavailable = source.lacksArchive === true;
  const mayLackStoredSpans = source.hasExpired || isArchiveUnavailable || warnings.length > 0;
  const { orphanCount } = trace;
  const missingLeafCount = countMissingLeaves(trace);
  const time = formatTime(requestedAtMs, zone, { fraction: false });
  const hasAllSpans =
    isLinearizable && !mayLackStoredSpans && undrainedMembers === '' && orphanCount + missingLeafCount === 0;
  const sentences: string[] = [];
  if (!isLinearizable) sentences.push(`Stale read from ${node} at ${time}. Other nodes may have more spans.`);
  else if (!mayLackStoredSpans)
    sentences.push(hasAllSpans ? `Complete as of ${time}` : `Includes all spans received by ${time}.`);
  if (isArchiveUnavailable) sentences.push('Older spans may be in the archive, which is unavailable.');
  else if (source.hasLostSpans === true) sentences.push('Spans may have been in an archive file that was lost.');
  else if (source.hasExpired) sentences.push('Older spans may have expired.');
  sentences.push(...warnings);
  if (undrainedMembers !== '') sentences.push(`${undrainedMembers} may have spans that are not replicated yet.`);
  if (orphanCount > 0) {
    const missingText = `${pluralize(orphanCount, 'parent span is', 'parent spans are')} missing`;
    sentences.push(
      isLinearizable && !mayLackStoredSpans ? `${missingText} (dropped, or not exported yet).` : `${missingText}.`,
    );
  }
  if (missingLeafCount > 0)
    sentences.push(`${pluralize(missingLeafCount, 'span with log records is', 'spans with log records are')} missing.`);
  return { severity: hasAllSpans ? 'good' : 'warn', text: sentences.join(' ') };
}

/** Counts the missing spans that have log records, other than those that already count as missing parents. */
const countMissingLeaves = (trace: Trace): number =>
  trace.order.filter(
    (span) => trace.isPlaceholder[span] === 1 && trace.firstChild[span] === noIndex && hasSpanId(trace, span),
  ).length;
