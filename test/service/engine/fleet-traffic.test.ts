/** On indexed, varied traffic, reports and searches are exact, and open only the packs of the traces that they return. */
import { beforeAll, expect, test } from 'vitest';
import { generateFleetExports } from '../../../bench/fleet/fleet-exports.ts';
import { type FleetSpan, FleetTraffic } from '../../../bench/fleet/fleet-traffic.ts';
import { searchUnpaged } from '../../../src/api/query/unpaged-search.ts';
import { parseMeasure } from '../../../src/common/measures.ts';
import { hourMs, nsPerUs } from '../../../src/common/units.ts';
import { parseGroupKey } from '../../../src/query/language/group-key.ts';
import { parseQuery } from '../../../src/query/language/parse-query.ts';
import type { TimeRangeNs } from '../../../src/query/time/time-range.ts';
import { measureSpans } from '../../../src/service/measure-spans.ts';
import { epochMs } from '../../sim/platform/clock.ts';
import { testSeed } from '../../support/seeded-random.ts';
import type { ClusterNode } from '../store-cluster.ts';
import { EngineCluster } from './engine-cluster.ts';

const traffic = new FleetTraffic({ spanCount: 12_000, seed: testSeed, toMs: epochMs, rangeMs: hourMs / 4 });
const allSpans: FleetSpan[] = [];
const bodies = Array.from(
  generateFleetExports(traffic, ({ spans }) => allSpans.push(...spans)),
  ({ body }) => body,
);
const getStartNs = ({ startUs }: FleetSpan): bigint => BigInt(startUs) * nsPerUs;
/** Both bounds are the starts of spans, and so lie within a second. */
const time: TimeRangeNs = {
  fromNs: getStartNs(allSpans.at(100) as FleetSpan),
  toNs: getStartNs(allSpans.at(-100) as FleetSpan),
};
const spans = allSpans.filter((span) => getStartNs(span) >= time.fromNs && getStartNs(span) <= time.toNs);

let cluster: EngineCluster;
let node: ClusterNode;

beforeAll(async () => {
  cluster = await EngineCluster.launch([{ packAfterMs: 500, tuning: { packEntriesMax: 2, runPacks: 4 } }]);
  [node] = cluster.nodes;
  for (const body of bodies) await cluster.scheduler.complete(node.runningStore.write(body));
  // A shutdown closes the last window, whose entries can then be packed.
  await cluster.restart(node);
  const { packs } = cluster.getRaftNode(node).context;
  await cluster.runUntilDone(() =>
    packs.runs.listGaps().every(({ first }) => first === 0 || first > bodies.length + 1),
  );
  await cluster.runFor(30_000);
});

async function countPackReads<Result>(read: Promise<Result>): Promise<{ result: Result; packReads: number }> {
  const { packStore } = cluster.getRaftNode(node).context.packs;
  const before = packStore.readCount;
  const result = await cluster.scheduler.complete(read);
  return { result, packReads: packStore.readCount - before };
}

const getText = (span: FleetSpan, key: string): string => String(span.attributes[key] ?? '');
const example = spans
  .slice(0, spans.length / 2)
  .findLast((span) => span.kind === 'server' && span.parentSpanId !== null) as FleetSpan;
const requestId = getText(example, 'request.id');
const hasText = ({ name, attributes, exception }: FleetSpan, text: string): boolean =>
  [name, ...Object.entries(attributes).flat(), ...Object.values(exception ?? {})].some(
    (value) => typeof value === 'string' && value.includes(text),
  );

const conditions: readonly (readonly [query: string, matches: (span: FleetSpan) => boolean])[] = [
  ['db.query.text=/FOR UPDATE/', (span) => getText(span, 'db.query.text').includes('FOR UPDATE')],
  ['url.path=/\\/1\\d+5\\//', (span) => /\/1\d+5\//.test(getText(span, 'url.path'))],
  [`request.id=${requestId}`, (span) => getText(span, 'request.id') === requestId],
  [`*=${requestId}`, (span) => getText(span, 'request.id') === requestId],
  ['*=6379', (span) => Object.values(span.attributes).includes(6379)],
  [`text:${requestId.slice(3, 17)}`, (span) => getText(span, 'request.id') === requestId],
  ['text:"$2"', (span) => hasText(span, '$2')],
  ['http.response.body.size>150000', (span) => Number(getText(span, 'http.response.body.size')) > 150_000],
  ['exception.message=/could not/', ({ exception }) => exception != null],
  [`span_id:${example.spanId}`, (span) => span === example],
  [`parent_span_id:${example.parentSpanId}`, (span) => span.parentSpanId === example.parentSpanId],
  ['kind:server', ({ kind }) => kind === 'server'],
];

test.each(conditions.map(([query, matches], number) => ({ number, query, matches })))(
  'a report and a search with condition $number are exact, and read no pack',
  async ({ query, matches }) => {
    const matching = spans.filter(matches);
    expect(matching.length).toBeGreaterThan(0);
    const { traces } = parseQuery(query);
    const api = node.runningStore.getScopedReadApi({ services: null });
    const request = { traces, time, stepMs: null, keys: [parseGroupKey('user.id')] };
    const measures = ['count', 'distinct(url.path)'].map(parseMeasure);
    const report = await countPackReads(measureSpans(api, 'stale', { ...request, measures }));
    const paths = new Set(matching.map((span) => getText(span, 'url.path'))).difference(new Set(['']));
    expect(report.result.result.total.values.map((value) => Number(value ?? 0))).toEqual([matching.length, paths.size]);
    expect(report.packReads).toBe(0);

    const newestFirst = matching.toSorted((a, b) => b.startUs - a.startUs || (a.traceId < b.traceId ? -1 : 1));
    const traceIds = [...new Set(newestFirst.map(({ traceId }) => traceId))];
    // The largest limit makes each run return to the queue.
    for (const limit of [1, 20, 1_000]) {
      const search = await countPackReads(
        searchUnpaged(api.searches, { traces, time, hasStart: true, limit, isIdOnly: true }),
      );
      expect(search.result.traces.map(({ traceId }) => traceId)).toEqual(traceIds.slice(0, limit));
      expect(search.packReads).toBe(0);
    }
  },
);

test('pages of a search return every trace once, and a search for one trace reads only its packs', async () => {
  const readPage = (query: string, limit: number, after: string | null) =>
    countPackReads(
      node.runningStore.searches.readPage(
        { query: parseQuery(query), time, limit, timeBudgetMs: Infinity, after },
        'stale',
      ),
    );
  const single = await readPage(`text:${requestId}`, 20, null);
  expect(single.result.traces.map(({ traceId }) => traceId)).toEqual([example.traceId]);
  expect(single.packReads).toBeOneOf([1, 2]);

  const found: string[] = [];
  let after: string | null = null;
  do {
    const { result } = await readPage('kind:server', 150, after);
    found.push(...result.traces.map(({ traceId }) => traceId));
    after = result.end.next;
  } while (after !== null);
  const expected = new Set(spans.filter(({ kind }) => kind === 'server').map(({ traceId }) => traceId));
  expect(found.toSorted()).toEqual([...expected].toSorted());
});
