/** Fetches counts over a time range. */
import { parseGapHeaders } from '../../common/gap-encoding.ts';
import { describeGaps, isPermanentGap } from '../../common/gaps.ts';
import { fetchResponse, parseJsonBody } from './fetch-json.ts';

/** Like `fetchJson`, but warns on stderr if part of the time range has expired. */
export async function fetchStatistics(url: string, path: string): Promise<unknown> {
  const { headers, body } = await fetchResponse(url, path);
  for (const warning of describeGaps(parseGapHeaders(headers).filter(isPermanentGap), 'time range'))
    process.stderr.write(`${warning}\n`);
  return parseJsonBody(url, Buffer.from(body).toString());
}
