/** How an answer was counted, for people; empty: it has every span once. */
import type { Counted } from './http-answers.ts';

export function countedText(counted: Counted): string {
  if (counted === 'all') return '';
  if ('atLeast' in counted) return `between ${counted.atLeast} and ${counted.atMost} spans`;
  return counted.share === 1 ? '' : `estimated from ${Math.max(0.1, 100 * counted.share).toFixed(1)} % of the spans`;
}
