/** Describes a detected change for the web UI, events and webhooks. Callers display its time separately. */
import type { ChangeAlternative, DetectedChange } from './api-types.ts';
import { formatCount, formatDuration } from './format.ts';

/** The parts of a headline, which the web UI styles separately. */
export interface ChangeHeadline {
  /** The service, with its version if only that version is affected. */
  readonly subject: string;
  /** Example: `error rate rose from 0.2% to 5% (107 of 2,130 calls)` */
  readonly finding: string;
}

/** Example: `cards 7.33.0: error rate rose from 0.2% to 5% (107 of 2,130 calls)` */
export function formatChange(change: DetectedChange): string {
  const { subject, finding } = formatChangeHeadline(change);
  return `${change.tenant === undefined ? '' : `[${change.tenant}] `}${subject}: ${finding}`;
}

export function formatChangeHeadline(change: DetectedChange): ChangeHeadline {
  const { kind, service, operation, to: destination, attribute } = change;
  const isVersion = attribute?.key === 'service.version';
  const subject = `${service || '(unnamed service)'}${isVersion ? ` ${attribute.value}` : ''}`;
  const condition = attribute === null || isVersion ? '' : ` for ${attribute.key}=${attribute.value}`;
  const callsPhrase = [
    operation,
    destination === null && kind !== 'calls' ? '' : 'calls',
    destination === null ? '' : `to ${destination}`,
  ]
    .filter(Boolean)
    .join(' ');
  const scope = `${callsPhrase === '' ? '' : ` of ${callsPhrase}`}${condition}`;
  switch (kind) {
    case 'failed':
      return { subject, finding: `error rate${scope} rose${formatRise(change)}` };
    case 'slow': {
      const { percentile, ms, usualMs } = change.latency ?? { ...change, percentile: null, ms: change.tookMs };
      const measure = percentile === null ? 'typical' : `p${percentile}`;
      return { subject, finding: `${measure} latency${scope} rose from ${formatMs(usualMs)} to ${formatMs(ms)}` };
    }
    default:
      return { subject, finding: `${callsPhrase}${condition} rose${formatRise(change)}` };
  }
}

/**
 * Example: ` from 0.2% to 5% (107 of 2,130 calls)`. Returns an empty string if the counts do not show the rise, as in
 * events from older versions, whose counts could be partial or capped.
 */
function formatRise({
  kind,
  spans: numerator,
  of: denominator,
  counted: accuracy,
  usual: baselineRatio,
  baseline,
}: DetectedChange): string {
  const isExact = accuracy === 'all';
  if (
    !(denominator > 0 && numerator / denominator > baselineRatio) ||
    (baseline === undefined && (!isExact || (kind === 'calls' && numerator === denominator)))
  )
    return '';
  const formatValue = kind === 'calls' ? formatRatio : formatPercent;
  const rise = ` from ${formatValue(baselineRatio)} to ${isExact ? '' : 'about '}${formatValue(numerator / denominator)}`;
  if (kind === 'calls') return `${rise} per request`;
  return isExact ? `${rise} (${formatCount(numerator)} of ${formatCount(denominator)} calls)` : rise;
}

/** Example: `calls from cards`. The counts are omitted, because they come from a sample. */
export const formatChangeAlternative = ({ attribute, caller }: ChangeAlternative): string =>
  attribute === null ? `calls from ${caller}` : `${attribute.key}=${attribute.value}`;

const maxUncertaintyMs = 3 * 60_000;

/** Whether the start or end of a change must be shown as approximate, given the interval in which it lies. */
export const isApproximateTime = (estimateMs: number, [earliestMs, latestMs]: readonly [number, number]): boolean =>
  Math.max(estimateMs - earliestMs, latestMs - estimateMs) > maxUncertaintyMs;

const formatMs = (ms: number): string => formatDuration(BigInt(Math.round(ms * 1e6)));
const formatRatio = (ratio: number): string =>
  ratio >= 10 ? formatCount(Math.round(ratio)) : String(Number(ratio.toPrecision(2)));

/** Never rounds to 0% or 100%. */
function formatPercent(fraction: number): string {
  if (fraction > 0 && fraction < 0.0001) return '<0.01%';
  if (fraction >= 0.995 && fraction < 1) return `${Math.floor(1_000 * fraction) / 10}%`;
  return `${formatRatio(100 * fraction)}%`;
}
