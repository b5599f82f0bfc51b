/** Fetches counts over a time range. */
import { parseWarningHeader } from '../../common/warning-header.ts';
import { isFailureGap, reportRangeGaps } from '../output/gap-report.ts';
import { sanitizeForTerminal } from '../output/terminal-text.ts';
import { fetchLongQuery } from './long-query.ts';

interface Statistics<Body> {
  readonly body: Body;
  /** Whether data exists that the query did not read. An empty result then implies nothing about the time range. */
  readonly isPartial: boolean;
}

/** Runs a long query, and reports its gaps in warnings and the exit code. `archive` is that parameter of `path`. */
export async function fetchStatistics<Body>(
  url: string,
  path: string,
  archive: string | null = null,
): Promise<Statistics<Body>> {
  const { headers, body, gaps } = await fetchLongQuery<Body>(url, path);
  reportRangeGaps(gaps, archive);
  for (const warning of parseWarningHeader(headers)) process.stderr.write(`${sanitizeForTerminal(warning)}\n`);
  return { body, isPartial: gaps.some(isFailureGap) };
}
