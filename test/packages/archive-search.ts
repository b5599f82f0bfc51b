/** A shared check that a package with a bundled DuckDB can search its archive without other software. */
import { expect } from 'vitest';
import { getJson, sendSpans, toNs, deriveTraceId } from '../support/json-spans.ts';
import { eventually } from '../support/quorate-client.ts';

/** Settings under which spans quickly expire from the log and remain only in the archive. */
export const archiveSettings = { QUORATE_ARCHIVE_EVERY: '1s', QUORATE_RETENTION: '1s' };

/** Stores a trace, waits until it has expired from the log, and asserts that an archive search finds it. */
export async function checkArchiveSearch(url: string): Promise<void> {
  const span = {
    trace: 'archived',
    id: 'pay',
    startNs: toNs(Date.now()),
    endNs: toNs(Date.now()),
    values: { 'user.id': '4711' },
  };
  await eventually('a ready node', async () => (await fetch(`${url}/readyz`).catch(() => null))?.ok === true);
  await sendSpans(url, [span]);
  const searchTraces = async (archive: string): Promise<readonly object[]> =>
    (await getJson<{ traces: object[] }>(`${url}/api/v1/traces`, { q: 'user.id=4711', archive })).traces;
  await eventually('the expiry of the trace', async () => (await searchTraces('false')).length === 0, {
    timeoutMs: 240_000,
  });
  expect(await searchTraces('true')).toMatchObject([{ traceId: deriveTraceId(span.trace), archived: true }]);
}
