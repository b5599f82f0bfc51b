/** Fetches counts over a time range. */
import { hasSplitRecordsHeader, parseGapHeaders } from '../../common/gap-encoding.ts';
import { describeGaps, isPermanentGap, splitRecordsMessage } from '../../common/gaps.ts';
import { fetchResponse, parseJsonBody } from './fetch-json.ts';

/** Like `fetchJson`, but warns on stderr if part of the time range has expired, or log records may be missing. */
export async function fetchStatistics(url: string, path: string): Promise<unknown> {
  const { headers, body } = await fetchResponse(url, path);
  const gaps = parseGapHeaders(headers);
  for (const warning of describeGaps(gaps.filter(isPermanentGap), 'time range')) process.stderr.write(`${warning}\n`);
  if (hasSplitRecordsHeader(headers)) {
    process.stderr.write(`${splitRecordsMessage}\n`);
    process.exitCode = 1;
  }
  return parseJsonBody(url, Buffer.from(body).toString());
}
