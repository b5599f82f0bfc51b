/** What changed, as a sentence, for the web UI, events and webhooks. The time stands beside it. */
import { formatCount, formatDuration } from './format.ts';
import type { Change, ChangeAlternative } from './http-answers.ts';

/** `cards 7.33.0 fails: 5 % of 2,130 calls instead of 0.2 %` */
export function changeText(change: Change): string {
  const { kind, service, operation, to, attribute, spans, of, counted, usual, tookMs, usualMs } = change;
  const isVersion = attribute?.key === 'service.version';
  const subject = isVersion ? `${service} ${attribute.value}` : service;
  const condition = attribute === null || isVersion ? '' : `, if ${attribute.key}=${attribute.value}`;
  const called = to === null ? (operation ?? '') : calledText(operation ?? '', to);
  // There was no time to count them all, and a part of both says nothing about the share.
  const isPart = typeof counted === 'object' && 'atLeast' in counted;
  switch (kind) {
    case 'failed': {
      const what = to === null ? `${subject} ${called}`.trim() : `${subject} calls ${called}, which`;
      if (isPart) return `${what} fails more often than usual${condition}`;
      return `${what} fails: ${percentText(spans / of)} of ${formatCount(of)} calls instead of ${percentText(usual)}${condition}`;
    }
    case 'slow': {
      const took = durationText(tookMs);
      const usually = durationText(usualMs);
      return to === null
        ? `${subject} ${called} takes ${took} instead of ${usually}${condition}`
        : `${subject} waits ${took} for ${called} instead of ${usually}${condition}`;
    }
    default:
      if (isPart) return `${subject} calls ${called} more often than usual${condition}`;
      return `${subject} calls ${called} ${timesText(spans / of)} times a request instead of ${timesText(usual)}${condition}`;
  }
}

/** `calls from cards (53 % of 400)` */
export function alternativeText(
  { attribute, caller, spans, of, tookMs }: ChangeAlternative,
  kind: Change['kind'],
): string {
  const name = attribute === null ? `calls from ${caller}` : `${attribute.key}=${attribute.value}`;
  return `${name} (${kind === 'slow' ? durationText(tookMs) : `${percentText(spans / of)} of ${formatCount(of)}`})`;
}

/** The name of a call by HTTP is only its method. */
const calledText = (operation: string, to: string): string =>
  /^(?:[A-Z]+|)$/.test(operation) ? to : `${operation} at ${to}`;

const durationText = (ms: number): string => formatDuration(BigInt(Math.round(ms * 1e6)));
const timesText = (times: number): string => String(Number(times.toPrecision(2)));
const percentText = (share: number): string =>
  `${Number.isFinite(share) ? Number((100 * share).toPrecision(share >= 0.995 ? 3 : 2)) : 0} %`;
