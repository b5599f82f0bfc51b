/** The sentences at the top of a trace: where its time went, and whether it is whole. */
import { pluralize, formatDuration, formatTime, type TimeZone } from '../format.ts';
import type { Gap } from './gaps.ts';
import type { TraceSource } from './worker-protocol.ts';
import { mainRoot, none, saidOf, type Trace } from './trace.ts';
import type { WaitPath } from './wait-path.ts';

export interface WaitSentence {
  readonly text: string;
  /** The first span that it speaks of, or `none`. */
  readonly span: number;
  /** How many it speaks of. */
  readonly calls: number;
}

/** The operation for which the end of the trace waited longest. */
export function waitSentence(trace: Trace, { root, waitNs }: WaitPath): WaitSentence {
  const totalNs = root === none ? 0 : (trace.durationNs[root] as number);
  if (totalNs === 0) return { text: 'This trace took no time that could be measured.', span: none, calls: 0 };
  const sums = new Float64Array(trace.operations);
  const counts = new Uint32Array(trace.operations);
  const firsts = new Int32Array(trace.operations).fill(none);
  for (const span of trace.order) {
    const ns = waitNs[span] as number;
    if (ns === 0) continue;
    const of = trace.operation[span] as number;
    sums[of] = (sums[of] as number) + ns;
    counts[of] = (counts[of] as number) + 1;
    if (firsts[of] === none) firsts[of] = span;
  }
  const most = sums.indexOf(Math.max(...sums));
  const [ns, calls, span] = [sums[most] as number, counts[most] as number, firsts[most] as number];
  const whole = isRootMissing(trace) ? 'the longest part' : 'the time';
  const share = `${Math.max(1, Math.round((100 * ns) / totalNs))} % of ${whole}`;
  const what = saidOf(trace, span);
  const text =
    calls > 1
      ? `${share} went into ${pluralize(calls, 'call')} of ${what}, ${formatDuration(ns / calls)} each.`
      : trace.firstChild[span] === none
        ? `${share} went into ${what}: ${formatDuration(ns)}.`
        : `${share} was spent in ${what} itself, outside the calls that it made: ${formatDuration(ns)}.`;
  return { text, span, calls };
}

/** A shorter rest makes no difference. */
const restMin = 1 / 20;

/** Then nobody knows how long the request took, but only how long its parts did. */
export function isRootMissing(trace: Trace): boolean {
  const root = mainRoot(trace);
  return root === none || trace.isOrphan[root] === 1;
}

/** How many ns whoever made the request waited, as lists say it. */
export const tookNs = (trace: Trace): number =>
  isRootMissing(trace) ? trace.lengthNs : (trace.durationNs[mainRoot(trace)] as number);

/** The same, and how long all spans took if some went on or came before. */
export function lengthTexts(trace: Trace): string[] {
  const ns = tookNs(trace);
  const took = formatDuration(ns);
  return trace.lengthNs <= (1 + restMin) * ns || isRootMissing(trace)
    ? [took]
    : [took, `${formatDuration(trace.lengthNs)} from the first span to the last`];
}

export const gapText = ({ fromNs, untilNs }: Gap): string =>
  `(${formatDuration(untilNs - fromNs)} in which nothing was traced)`;

export interface WholeSentence {
  readonly mood: 'good' | 'warn';
  readonly text: string;
}

/** Whether anything is missing, and whether it can still come. */
export function wholeSentence(trace: Trace, source: TraceSource, isWhole: boolean, zone: TimeZone): WholeSentence {
  if (!isWhole) return { mood: 'warn', text: `${pluralize(trace.count, 'span')} so far. More are on their way.` };
  const { node, isLinearizable, askedMs, unsettled, lacksArchive = false } = source;
  const hasExpired = source.hasExpired || lacksArchive;
  const { missingParents } = trace;
  const time = formatTime(askedMs, zone, { fraction: false });
  const isGood = isLinearizable && !hasExpired && !lacksArchive && unsettled === '' && missingParents === 0;
  const parts: string[] = [];
  if (!isLinearizable) parts.push(`What ${node} had at ${time}. Other nodes may have more.`);
  else if (!hasExpired && !lacksArchive)
    parts.push(`${isGood ? 'Complete: all' : 'All'} spans that arrived before ${time} are here.`);
  if (lacksArchive) parts.push('Older parts are in the archive, which cannot be read now.');
  else if (hasExpired) parts.push('Older parts have expired.');
  if (unsettled !== '') parts.push(`${unsettled} may have spans that the others still lack.`);
  if (missingParents > 0) {
    const isOne = missingParents === 1;
    const parents = pluralize(missingParents, 'parent span');
    const why = isOne ? 'it was lost, or its sender still has it' : 'they were lost, or their senders still have them';
    parts.push(
      isLinearizable && !hasExpired
        ? `${parents} never arrived: ${why}.`
        : `${parents} ${isOne ? 'is' : 'are'} missing.`,
    );
  }
  return { mood: isGood ? 'good' : 'warn', text: parts.join(' ') };
}
