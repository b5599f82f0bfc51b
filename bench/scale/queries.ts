/** Measures lookups, searches and statistics. A wrong or incomplete result fails the run. */
import assert from 'node:assert/strict';
import type { LocalNode } from '../../src/cli/dev/local-node.ts';
import type { GroupsResponse } from '../../src/common/api-types.ts';
import { minuteMs } from '../../src/common/units.ts';
import { SeededRandom } from '../../test/support/seeded-random.ts';
import { sendChecked, fetchJson } from '../harness/clients.ts';
import { timeMs } from '../harness/measure.ts';
import { percentile, summarizeLatency, sum, sumBy } from '../harness/statistics.ts';
import { spansPerBatch } from '../load/load-messages.ts';
import { runSearch, searchLimit } from '../search/search-client.ts';
import { needle, spansPerMs } from './dataset.ts';
import type { Figures } from './figures.ts';
import type { StepContext } from './step.ts';

const lookupCount = 600;

export async function lookUpSpan(
  { cluster, dataset }: StepContext,
  node: LocalNode,
  random: SeededRandom,
): Promise<void> {
  const { traceId, spanId } = dataset.pickSpan(random, 'kept');
  const request = { path: `/api/v1/traces/${traceId}`, headers: { accept: 'application/x-protobuf' } };
  const { body } = await sendChecked(cluster.getClients(node).http, request);
  assert(body.includes(spanId), `${node.id} returned trace ${traceId} without span ${spanId.toString('hex')}`);
}

/** Runs a query `count` times, on the nodes in turn. Returns the latencies in milliseconds. */
async function repeat({ cluster }: StepContext, count: number, query: (node: LocalNode) => Promise<void>) {
  const latenciesMs: number[] = [];
  for (let n = 0; n < count; n += 1) latenciesMs.push(await timeMs(() => query(cluster.pickNode(n))));
  return latenciesMs;
}

export async function measureLookups(context: StepContext): Promise<Figures> {
  const random = new SeededRandom(1);
  const lookUp = (node: LocalNode): Promise<void> => lookUpSpan(context, node, random);
  // The first lookups after a restart run before the code is optimized.
  await repeat(context, lookupCount / 2, lookUp);
  const { p50, p99 } = summarizeLatency(await repeat(context, lookupCount, lookUp));
  const misses = await repeat(context, lookupCount, async (node) => {
    assert.deepEqual(await context.cluster.getClients(node).api.fetchSpanIds(random.bytes(16).toString('hex')), []);
  });
  return { lookupP50Ms: p50, lookupP99Ms: p99, missP50Ms: percentile(misses, 0.5) };
}

export async function measureSearches(context: StepContext): Promise<Figures> {
  const measure = async (query: string, count: number, check: (traceIds: readonly string[]) => void) => {
    const search = async (node: LocalNode): Promise<void> =>
      check((await runSearch(context.cluster.getClients(node).http, query)).traceIds);
    return percentile(await repeat(context, count, search), 0.5);
  };
  const checkNeedle = (traceIds: readonly string[]): void => assert.deepEqual(traceIds, [needle.traceId]);
  return {
    newestSearchMs: await measure('status=error', 60, ({ length }) => assert.equal(length, searchLimit)),
    rareSearchMs: await measure(`user.id=${needle.userId}`, 9, checkNeedle),
    scanSearchMs: await measure(`db.rows>=${needle.rows}`, 3, checkNeedle),
  };
}

export async function measureStatistics(context: StepContext): Promise<Figures> {
  const { cluster, dataset, state } = context;
  const endMs = state.startMs + dataset.spanCount / spansPerMs;
  const countSpans = async (node: LocalNode, fromMs: number, toMs: number): Promise<number> => {
    const path = `/api/v1/groups?by=service&from=${fromMs}&to=${toMs}`;
    const { groups, summarisedFrom } = await fetchJson<GroupsResponse>(cluster.getClients(node).http, path);
    assert.equal(summarisedFrom, null, `${node.id} returned statistics for only a part of the time range`);
    return sum(groups.flatMap(({ calls }) => calls));
  };
  const lastMinuteMs = minuteMs * Math.floor(endMs / minuteMs);
  // A complete minute has the same number of spans at every size.
  const recentMs = Math.max(state.startMs, lastMinuteMs - minuteMs);
  const recent = await repeat(context, 30, async (node) => {
    assert((await countSpans(node, recentMs, recentMs + minuteMs)) > 0, 'no recent spans');
  });
  const deletedSpans = sumBy(await cluster.listDeletions(), ({ spans }) => spans);
  const expected = dataset.spanCount - deletedSpans;
  const all = await repeat(context, 9, async (node) => {
    const count = await countSpans(node, state.startMs, lastMinuteMs + 2 * minuteMs);
    assert(
      count >= expected && count <= expected + state.resentExports * spansPerBatch,
      `${node.id} counted ${count} spans instead of ${expected}`,
    );
  });
  return { recentStatisticsMs: percentile(recent, 0.5), statisticsMs: percentile(all, 0.5) };
}
