/** Describes a detected change for the web UI, events and webhooks. Callers display its time separately. */
import { formatCount, formatDuration } from './format.ts';
import type { DetectedChange, ChangeAlternative } from './api-types.ts';

/** Example: `cards 7.33.0 fails: 5 % of 2,130 calls instead of 0.2 %` */
export function formatChange(change: DetectedChange): string {
  const {
    kind,
    service,
    operation,
    to: destination,
    attribute,
    spans: affectedCount,
    of: totalCount,
    counted: accuracy,
    usual: baseline,
    tookMs: durationMs,
    usualMs: baselineMs,
  } = change;
  const isVersion = attribute?.key === 'service.version';
  const subject = isVersion ? `${service} ${attribute.value}` : service;
  const condition = attribute === null || isVersion ? '' : `, if ${attribute.key}=${attribute.value}`;
  const callee = destination === null ? (operation ?? '') : formatCallee(operation ?? '', destination);
  // If counting timed out, both counts are partial and their ratio is meaningless.
  const isPartial = typeof accuracy === 'object' && 'atLeast' in accuracy;
  switch (kind) {
    case 'failed': {
      const failingCall = destination === null ? `${subject} ${callee}`.trim() : `${subject} calls ${callee}, which`;
      if (isPartial) return `${failingCall} fails more often than usual${condition}`;
      return `${failingCall} fails: ${formatPercent(affectedCount / totalCount)} of ${formatCount(totalCount)} calls instead of ${formatPercent(baseline)}${condition}`;
    }
    case 'slow': {
      const duration = formatMs(durationMs);
      const baselineDuration = formatMs(baselineMs);
      return destination === null
        ? `${subject} ${callee} takes ${duration} instead of ${baselineDuration}${condition}`
        : `${subject} waits ${duration} for ${callee} instead of ${baselineDuration}${condition}`;
    }
    default:
      if (isPartial) return `${subject} calls ${callee} more often than usual${condition}`;
      return `${subject} calls ${callee} ${formatRatio(affectedCount / totalCount)} times a request instead of ${formatRatio(baseline)}${condition}`;
  }
}

/** Example: `calls from cards (53 % of 400)` */
export function formatChangeAlternative(
  { attribute, caller, spans: affectedCount, of: totalCount, tookMs: durationMs }: ChangeAlternative,
  kind: DetectedChange['kind'],
): string {
  const name = attribute === null ? `calls from ${caller}` : `${attribute.key}=${attribute.value}`;
  return `${name} (${kind === 'slow' ? formatMs(durationMs) : `${formatPercent(affectedCount / totalCount)} of ${formatCount(totalCount)}`})`;
}

/** Omits the operation if it is empty or only an HTTP method, which is how HTTP client spans are named. */
const formatCallee = (operation: string, destination: string): string =>
  /^(?:[A-Z]+|)$/.test(operation) ? destination : `${operation} at ${destination}`;

const formatMs = (ms: number): string => formatDuration(BigInt(Math.round(ms * 1e6)));
const formatRatio = (ratio: number): string => String(Number(ratio.toPrecision(2)));
const formatPercent = (fraction: number): string =>
  `${Number.isFinite(fraction) ? Number((100 * fraction).toPrecision(fraction >= 0.995 ? 3 : 2)) : 0} %`;
