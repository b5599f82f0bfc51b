/** Whether a report is complete follows from what the log, the archive and each cell have. */
import { connect } from 'node:net';
import { join } from 'node:path';
import { text as readText } from 'node:stream/consumers';
import { afterAll, afterEach, beforeAll, describe, expect, test } from 'vitest';
import { dayMs, hourMs } from '../../../src/common/units.ts';
import { FederatedCells } from '../../gateway/federation/federated-cells.ts';
import { restartWithArchiveOnly } from '../../support/archived-node.ts';
import { createTestDirectory } from '../../support/fixtures.ts';
import { deriveTraceId, getJson, sendSpans } from '../../support/json-spans.ts';
import { eventually } from '../../support/quorate-client.ts';
import { fetchAggregate } from '../query/aggregate-client.ts';
import { TestNode } from '../test-node.ts';
import { buildUrl, createSpan, fetchExport } from './report-client.ts';

const directory = createTestDirectory('report-sources', afterAll);
const startMs = Date.now() - 1_000;
/** The starts of two archived spans whose clocks were ahead. */
const aheadMs = [startMs + 2 * dayMs, startMs + 400 * dayMs];
let node: TestNode;
let cells: FederatedCells;
let laterMs: number;

beforeAll(async () => {
  const options = { archive: { location: join(directory, 'archive'), everyMs: 1_000, keep: [], duckdb: null } };
  const [first, other] = await Promise.all([TestNode.start(options), TestNode.start()]);
  const ledgers = ['split', 'partial'].map((trace) => ({ ...createSpan(`${trace} ledger`, 'ledger', startMs), trace }));
  await sendSpans(first.url, [...ledgers, ...aheadMs.map((ms) => createSpan(`ahead ${ms}`, 'ahead', ms))]);
  node = await restartWithArchiveOnly(first, options, 4);
  laterMs = Date.now() + 1_000;
  await sendSpans(node.url, [createSpan('partial', 'pay', laterMs)]);
  await sendSpans(other.url, [createSpan('split', 'pay', startMs), createSpan('unbooked', 'pay', laterMs)]);
  cells = await FederatedCells.fromNodes([node, other]);
  await eventually(
    'the times of the outliers are known',
    async () => (await fetchAggregate(node.url, { from: startMs + hourMs, to: startMs + dayMs })).isComplete,
  );
});
afterEach(() => {
  cells.responseTransforms.clear();
  cells.downCells.clear();
});
afterAll(() => cells.stop());

describe.each(['node', 'gateway'])('on a %s', (target) => {
  const getUrl = (): string => (target === 'node' ? node : cells).url;

  test.each(['aggregate', 'groups', 'traces', 'traces/histogram', 'export/spans', 'export/groups'])(
    'a read of /%s from the log reports exactly the ranges of which the archive has spans',
    async (path) => {
      const readGaps = async (from: number): Promise<string | null> => {
        const parameters = {
          from,
          to: from + hourMs,
          ...(path !== 'traces/histogram' && { archive: 'false' }),
          ...(path === 'groups' && { by: 'service' }),
        };
        const response = await fetch(buildUrl(getUrl(), path, parameters), {
          headers: { accept: path.startsWith('export') ? 'application/x-ndjson' : '*/*' },
        });
        return `${response.headers.get('quorate-gaps')} ${await response.text()}`;
      };
      for (const from of [startMs, ...aheadMs])
        expect(await readGaps(from - 1_000)).toContain('expired; archived=true');
      for (const from of [startMs - dayMs, startMs + dayMs, startMs + 3 * dayMs])
        expect(await readGaps(from)).not.toContain('archived=true');
    },
  );

  test.each(['csv', 'otlp', 'xlsx'])(
    'an export in %s with archive=false is incomplete only if it has a start',
    async (format) => {
      const { isComplete, warnings, table } = await fetchExport(getUrl(), 'spans', {
        format,
        archive: 'false',
        from: 'now-1h',
      });
      expect([isComplete, warnings[0]]).toEqual([false, expect.stringContaining('only in the archive')]);
      expect(await fetchExport(getUrl(), 'spans', { format, archive: 'false' })).toMatchObject({ isComplete: true });
      if (format === 'xlsx') expect(table.at(-1)?.[0]).toContain('INCOMPLETE EXPORT');
    },
  );

  test('no join, export or search lists a trace whose missing span has expired', async () => {
    const request = {
      q: '{service:pay} !{service:ledger}',
      from: startMs - hourMs,
      to: laterMs + hourMs,
      archive: 'false',
    };
    const expected = target === 'node' ? [] : [deriveTraceId('unbooked')];
    const { groups } = await fetchAggregate(getUrl(), { ...request, by: 'trace' });
    expect(groups.map(({ key }) => key[0])).toEqual(expected);
    expect((await fetchExport(getUrl(), 'spans', { ...request, column: 'trace_id' })).table.flat()).toEqual(expected);
    for (const order of ['newest', 'oldest']) {
      const page = await getJson<{ traces: { traceId: string }[] }>(`${getUrl()}/api/v1/traces`, {
        q: request.q,
        archive: 'false',
        order,
      });
      expect(page.traces.map(({ traceId }) => traceId)).toEqual(expected);
    }
  });
});

test('over HTTP/1.0, an incomplete export is an error', async () => {
  const socket = connect(node.node.http.port, '127.0.0.1');
  socket.write('GET /api/v1/export/spans?archive=false&from=now-1h HTTP/1.0\r\n\r\n');
  expect(await readText(socket)).toMatch(/^HTTP\S+ 410[^]*only in the archive/);
});

test('an error names the range between the archived spans and those of a clock that was ahead', async () => {
  const response = await fetch(buildUrl(node.url, 'usage', { from: startMs - hourMs, to: startMs + 3 * dayMs }));
  const { error } = (await response.json()) as { error: { logFromMs: number; logToMs: number } };
  expect(error.logToMs).toBeGreaterThan(startMs + dayMs);
  expect((await fetch(buildUrl(node.url, 'usage', { from: error.logFromMs, to: error.logToMs }))).status).toBe(200);
});

test('a gateway that has not predicted the need for the archive still reads it, or fails', async () => {
  const range = { q: 'service:ledger', from: startMs - hourMs, to: laterMs };
  expect(await fetchAggregate(cells.url, range)).toMatchObject({ isComplete: true, total: { spans: 2 } });
  expect(await (await fetch(buildUrl(cells.url, 'traces', range))).json()).toMatchObject({ isArchiveNext: true });
  expect((await fetch(buildUrl(cells.url, 'export/spans', range))).status).toBe(400);
});
