/** Describes a detected change for the web UI, events and webhooks. Callers display its time separately. */
import { formatCount, formatDuration } from './format.ts';
import type { DetectedChange, ChangeAlternative } from './api-types.ts';

/** Example: `cards 7.33.0 fails: 5 % of 2,130 calls instead of 0.2 %` */
export function formatChange(change: DetectedChange): string {
  const { kind, service, operation, to, attribute, spans, of, counted, usual, tookMs, usualMs } = change;
  const isVersion = attribute?.key === 'service.version';
  const subject = isVersion ? `${service} ${attribute.value}` : service;
  const condition = attribute === null || isVersion ? '' : `, if ${attribute.key}=${attribute.value}`;
  const callee = to === null ? (operation ?? '') : formatCallee(operation ?? '', to);
  // If counting timed out, both counts are partial and their ratio is meaningless.
  const isPartial = typeof counted === 'object' && 'atLeast' in counted;
  switch (kind) {
    case 'failed': {
      const failingCall = to === null ? `${subject} ${callee}`.trim() : `${subject} calls ${callee}, which`;
      if (isPartial) return `${failingCall} fails more often than usual${condition}`;
      return `${failingCall} fails: ${formatPercent(spans / of)} of ${formatCount(of)} calls instead of ${formatPercent(usual)}${condition}`;
    }
    case 'slow': {
      const duration = formatMs(tookMs);
      const baselineDuration = formatMs(usualMs);
      return to === null
        ? `${subject} ${callee} takes ${duration} instead of ${baselineDuration}${condition}`
        : `${subject} waits ${duration} for ${callee} instead of ${baselineDuration}${condition}`;
    }
    default:
      if (isPartial) return `${subject} calls ${callee} more often than usual${condition}`;
      return `${subject} calls ${callee} ${formatRatio(spans / of)} times a request instead of ${formatRatio(usual)}${condition}`;
  }
}

/** Example: `calls from cards (53 % of 400)` */
export function formatChangeAlternative(
  { attribute, caller, spans, of, tookMs }: ChangeAlternative,
  kind: DetectedChange['kind'],
): string {
  const name = attribute === null ? `calls from ${caller}` : `${attribute.key}=${attribute.value}`;
  return `${name} (${kind === 'slow' ? formatMs(tookMs) : `${formatPercent(spans / of)} of ${formatCount(of)}`})`;
}

/** Omits the operation if it is empty or only an HTTP method, which is how HTTP client spans are named. */
const formatCallee = (operation: string, to: string): string =>
  /^(?:[A-Z]+|)$/.test(operation) ? to : `${operation} at ${to}`;

const formatMs = (ms: number): string => formatDuration(BigInt(Math.round(ms * 1e6)));
const formatRatio = (ratio: number): string => String(Number(ratio.toPrecision(2)));
const formatPercent = (share: number): string =>
  `${Number.isFinite(share) ? Number((100 * share).toPrecision(share >= 0.995 ? 3 : 2)) : 0} %`;
