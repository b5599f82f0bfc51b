/** Describes the contents of archive files and proofs, in which log records are counted separately from spans. */
import { pluralize } from './format.ts';

/** Returns text such as "3 spans", "1 log record" or "3 spans and 1 log record". `adjective` precedes each noun. */
export function formatRowCounts(spanCount: number, recordCount: number, adjective = ''): string {
  const format = (count: number, noun: string): string => pluralize(count, `${adjective} ${noun}`.trim());
  if (recordCount === 0) return format(spanCount, 'span');
  return `${spanCount === 0 ? '' : `${format(spanCount, 'span')} and `}${format(recordCount, 'log record')}`;
}
