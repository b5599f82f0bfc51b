/** A simulated cluster that receives spans, and checks its service map against the oracle of naive-calls.ts. */
import { expect, onTestFinished } from 'vitest';
import { limits } from '../../../src/common/limits.ts';
import { parseMeasure } from '../../../src/common/measures.ts';
import { parseQuery } from '../../../src/query/language/parse-query.ts';
import { measureSpans } from '../../../src/service/measure-spans.ts';
import type { ReadAccess } from '../../../src/otlp/services.ts';
import { toLabelKey } from '../../../src/query/service-map/call-labels.ts';
import type { CallRow, CallRows } from '../../../src/query/service-map/call-rows.ts';
import { buildServiceMap } from '../../../src/query/service-map/service-map-builder.ts';
import { allTime, type TimeRangeNs } from '../../../src/query/time/time-range.ts';
import { asIndex, type Mode } from '../../../src/raft/types.ts';
import type { ClusterNode } from '../store-cluster.ts';
import { EngineCluster, type NodeSettings } from './engine-cluster.ts';
import { type CallSpan, joinNaively, toNaiveSpan } from './naive-calls.ts';

export const defaultAccess: ReadAccess = { services: null, tenants: new Set(['default']) };

/** Changes limits until the end of the test. */
export function overrideLimits(overrides: Partial<Record<keyof typeof limits, number>>): void {
  const original = { ...limits };
  Object.assign(limits, overrides);
  onTestFinished(() => void Object.assign(limits, original));
}

const describeRows = (rows: readonly CallRow[]) =>
  Object.fromEntries(
    rows.map(({ labels, count, durations: { buckets, counts } }) => [
      toLabelKey(labels),
      `${count}: ${Array.from(buckets, (bucket, index) => `${counts[index]} in ${bucket}`).join()}`,
    ]),
  );

const describeEdges = (rows: readonly CallRow[]) =>
  buildServiceMap({ rows, firstMs: null }, { at: null, hops: 1 })
    .edges.map(({ from, to, calls, errors, durations }) => JSON.stringify([from, to, calls, errors, durations]))
    .toSorted();

export class CallCluster {
  readonly cluster: EngineCluster;
  /** In log order. The index of an unreplicated span is Infinity. */
  readonly #stored: { readonly span: CallSpan; readonly index: number }[] = [];
  readonly #deletedTraces = new Set<string>();

  private constructor(cluster: EngineCluster) {
    this.cluster = cluster;
  }

  static async launch(settings: readonly NodeSettings[], mode: Mode = 'cp'): Promise<CallCluster> {
    const withTables = settings.map((node) => ({ ...node, tuning: { ...node.tuning, edgeTablePollMs: 500 } }));
    return new CallCluster(await EngineCluster.launch(withTables, mode));
  }

  get node(): ClusterNode {
    return this.cluster.runningNodes[0] as ClusterNode;
  }

  /** The spans must be of one tenant. */
  async send(spans: readonly CallSpan[], node = this.node): Promise<void> {
    const { cluster } = this;
    await cluster.send(node, spans.map(toNaiveSpan), { tenant: spans[0]?.tenant ?? 'default' });
    const { context, group } = cluster.getRaftNode(node);
    let index = context.retention.ageMs === null ? Infinity : (group?.index.applied ?? 0);
    // A trim can follow the block.
    while (
      index < Infinity &&
      (await cluster.scheduler.complete(context.logReader.read(asIndex(index)))).kind !== 'block'
    )
      index -= 1;
    this.#stored.push(...spans.map((span) => ({ span, index })));
  }

  /** Also waits until the window of the spans is on disk. The node must flush after every entry. */
  async sendWindow(spans: readonly CallSpan[]): Promise<void> {
    await this.send(spans);
    const { index } = this.cluster.getRaftNode(this.node).requireGroup();
    await this.cluster.runUntil(() => index.flushedIndex === index.applied);
  }

  deleteTraces(traceIds: readonly string[], tenant = 'default'): Promise<number> {
    for (const traceId of traceIds) this.#deletedTraces.add(`${tenant} ${traceId}`);
    return this.cluster.deleteTraces(this.node, traceIds, tenant);
  }

  getBase(node = this.node): number {
    return this.cluster.getRaftNode(node).context.log.base?.position.index ?? 0;
  }

  async waitForTables(): Promise<void> {
    const { cluster } = this;
    await cluster.runFor(limits.tickMs);
    await cluster.runUntilDone(
      () =>
        cluster.scheduler.nowMs % 50 < 5 &&
        cluster.runningNodes.every(({ runningStore }) => runningStore.edgeTables.pendingCount === 0),
    );
  }

  async read(node = this.node, access = defaultAccess, time = allTime): Promise<CallRows> {
    const { statistics } = node.runningStore.getScopedReadApi(access);
    return (await this.cluster.scheduler.complete(statistics.readCallRows(null, time))).result;
  }

  /** Checks that the query of an edge selects as many spans as the edge counts. */
  async checkEdgeQuery(
    access: ReadAccess,
    time: TimeRangeNs,
    pick: <Edge>(edges: readonly Edge[]) => Edge,
  ): Promise<void> {
    const { edges } = buildServiceMap(await this.read(this.node, access, time), { at: null, hops: 1 });
    if (edges.length === 0) return;
    const { query = '', calls, errors } = pick(edges);
    const reads = this.node.runningStore.getScopedReadApi(access);
    const count = async (text: string): Promise<unknown> => {
      const request = { traces: parseQuery(text).traces, time, measures: [parseMeasure('count')], by: [] };
      const { result } = await this.cluster.scheduler.complete(measureSpans(reads, null, request));
      return result.total.values[0];
    };
    expect([await count(query), await count(`${query} error`)], query).toEqual([calls, errors]);
  }

  /** Returns the numbers of tables that the read has used. */
  async check(node = this.node, access = defaultAccess, time: TimeRangeNs = allTime, label = '') {
    const before = { ...node.runningStore.edgeTables.readCounts };
    const base = this.getBase(node);
    const { rows, firstMs, isTruncated } = await this.read(node, access, time);
    // The read may have begun before or after a trim.
    if (base !== this.getBase(node)) return { hour: 0, window: 0, joined: 0 };
    const stored = this.#stored
      .filter(({ span, index }) => index > base && !this.#deletedTraces.has(`${span.tenant} ${span.traceId}`))
      .map(({ span }) => span);
    const expected = joinNaively(stored, access, time);
    const details = `${label} on ${node.id}, ${[...(access.tenants ?? [])].join()} ${[...(access.services ?? [])].join()}, ${time.fromNs} to ${time.toNs}`;
    expect(describeRows(rows), details).toEqual(describeRows(expected));
    expect(describeEdges(rows), details).toEqual(describeEdges(expected));
    expect([isTruncated, firstMs === null], details).toEqual([false, expected.length === 0]);
    const longestNs = new Map(rows.map(({ labels, durations }) => [toLabelKey(labels), durations.longestNs]));
    for (const { labels, durations } of expected) {
      const actualNs = longestNs.get(toLabelKey(labels)) ?? NaN;
      expect(actualNs >= durations.longestNs && actualNs <= 1.0625 * durations.longestNs + 1_000, details).toBe(true);
    }
    const after = node.runningStore.edgeTables.readCounts;
    return {
      hour: after.hour - before.hour,
      window: after.window - before.window,
      joined: after.joined - before.joined,
    };
  }
}
