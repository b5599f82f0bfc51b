/**
 * Why some requests of a bank are slow: one tenant waits longer for one call. The slowest calls of each operation are compared
 * with others of the same operations, and the web UI should name the tenant.
 */
import { expect, test } from 'vitest';
import {
  bytesField,
  type Encoded,
  fixed64Field,
  messageField,
  varintField,
} from '../../../cluster/sample/protobuf-writer.ts';
import { encodeAttribute } from '../../../cluster/sample/span-fields.ts';
import type { WatchedSpan } from '../../../src/service/changes/watched-span.ts';
import { mergeDurations, toSingleValueHistogram, computeQuantileNs } from '../../../src/common/duration-histogram.ts';
import type { GroupsResponse } from '../../../src/common/api-types.ts';
import { realCodec } from '../../../src/platform/real/codec.ts';
import { openRealExecutor } from '../../../src/platform/real/executor.ts';
import { compareTraces } from '../../../src/query/analysis/compare-traces.ts';
import { narrowQuery } from '../../../src/query/language/query-rewrites.ts';
import { formatQuery } from '../../../src/query/language/format-query.ts';
import { parseQuery } from '../../../src/query/language/parse-query.ts';
import type { SpanCondition } from '../../../src/query/language/query.ts';
import { createReadView, type RemoteTraces, type RollupWindow } from '../../../src/query/read-view.ts';
import { minuteMs } from '../../../src/common/units.ts';
import { computeBaselines, buildSlowCallCondition } from '../../../src/query/aggregate/baselines.ts';
import { BankRound, roundMinutes, roundStartMs } from '../../service/changes/bank-round.ts';
import { type Differences, pickBestDifference } from '../../../ui/views/traces/differences.ts';
import { type PerOperationResult, compareByOperation } from '../../../ui/views/traces/per-operation-differences.ts';
import { isDeep } from '../../support/depth.ts';
import { naiveRows } from '../naive-rows.ts';
import { Visibility } from '../../../src/query/visibility.ts';
import { createTestView } from '../stored-windows.ts';

const executor = openRealExecutor();
const minutes = { first: roundStartMs / minuteMs, end: roundStartMs / minuteMs + roundMinutes };

interface BankTrace {
  readonly id: Buffer;
  readonly root: WatchedSpan;
  readonly spans: readonly WatchedSpan[];
  readonly startNs: bigint;
  readonly durationNs: bigint;
}

const nsOf = (ms: number): bigint => BigInt(Math.round(ms * 1e3)) * 1_000n;
const endOf = ({ startMs, durationMs }: WatchedSpan): bigint => nsOf(startMs + durationMs);

/** In the order in which they begin. */
const tracesOf = (round: BankRound): BankTrace[] =>
  Array.from(round.traces(), (spans, at) => {
    const root = spans[0] as WatchedSpan;
    const startNs = nsOf(root.startMs);
    const id = Buffer.from(`${at}`.padStart(32, 'a'), 'hex');
    return { id, root, spans, startNs, durationNs: endOf(root) - startNs };
  });

/** Whether the root of a trace meets a condition, as far as these comparisons have any. */
function meets(trace: BankTrace, condition: SpanCondition): boolean {
  const { root, durationNs } = trace;
  switch (condition.kind) {
    case 'and':
      return condition.of.every((one) => meets(trace, one));
    case 'or':
      return condition.of.some((one) => meets(trace, one));
    case 'not':
      return !meets(trace, condition.of);
    case 'service':
      return condition.test.kind === 'equals' && condition.test.text === root.resource.service;
    case 'operation':
      return condition.test.kind === 'equals' && condition.test.text === root.name;
    case 'span-kind':
      return condition.value === root.kind;
    case 'root':
      return true;
    case 'duration':
      return condition.compare === '>' && durationNs > condition.ns;
    default:
      throw new Error(`no root has a ${condition.kind} here`);
  }
}

function encoded({ id, spans }: BankTrace): Encoded {
  const spanId = (at: number): Buffer => Buffer.from(`${at}`.padStart(16, 'b'), 'hex');
  return Buffer.concat(
    spans.map((span, at) => {
      const { resource: place, name, kind, parent, startMs, attributes, peer, hasFailed } = span;
      const own = [...attributes, ...(peer === null ? [] : [[peer.key, peer.value] as const])];
      const resource = [['service.name', place.service] as const, ...place.attributes];
      const message = messageField(2, [
        ...[bytesField(1, id), bytesField(2, spanId(at)), ...(parent < 0 ? [] : [bytesField(4, spanId(parent))])],
        ...[bytesField(5, name), varintField(6, kind), fixed64Field(7, nsOf(startMs)), fixed64Field(8, endOf(span))],
        ...own.map(([key, value]) => encodeAttribute(9, key, value)),
        ...(hasFailed ? [messageField(15, [varintField(3, 2)])] : []),
      ]);
      return messageField(1, [
        messageField(
          1,
          resource.map(([key, value]) => encodeAttribute(1, key, value)),
        ),
        messageField(2, [message]),
      ]);
    }),
  );
}

/** They are found as a gateway finds the traces of its cells, so only those that are compared need bytes. */
function remoteOf(traces: readonly BankTrace[]): RemoteTraces {
  const byId = new Map(traces.map((trace) => [trace.id.toString('latin1'), trace]));
  return {
    finders: [
      async function* (condition, { fromNs, toNs }) {
        const found = traces.filter(
          (trace) => trace.startNs >= fromNs && trace.startNs <= toNs && meets(trace, condition),
        );
        yield {
          traces: found.toReversed().map(({ id, startNs }) => ({ id: id.toString('latin1'), newestNs: startNs })),
          searchedToNs: null,
        };
      },
    ],
    read: async (id) => [encoded(byId.get(Buffer.from(id).toString('latin1')) as BankTrace)],
  };
}

/** As a node answers when somebody asks why the slow traces among those that match are slow. */
async function differencesOf(traces: readonly BankTrace[], q: string): Promise<Differences> {
  const query = parseQuery(q).traces;
  const rows = naiveRows(
    traces.map(({ root, startNs, durationNs }) => ({
      ...{ traceId: '', name: root.name, kind: root.kind, scope: {} },
      startTimeUnixNano: String(startNs),
      endTimeUnixNano: String(startNs + durationNs),
      resource: { attributes: [{ key: 'service.name', value: { stringValue: root.resource.service } }] },
    })),
  );
  const window = { readRollups: async () => rows, resentSpans: [], hour: null } as unknown as RollupWindow;
  const time = { fromMs: minutes.first * minuteMs, toMs: minutes.end * minuteMs };
  const usual = await computeBaselines(createTestView([window]), time, query);
  const slow = buildSlowCallCondition(usual.operations);
  const { inside, outside, differences } = await compareTraces(
    {
      ...{ inside: narrowQuery(query, slow), outside: narrowQuery(query, { kind: 'not', of: slow }) },
      time: { fromNs: traces[0]?.startNs ?? 0n, toNs: traces.at(-1)?.startNs ?? 0n },
      ...{ isStratified: true, isImplied: () => false },
    },
    createReadView({
      clock: { monotonicMs: () => 0 },
      deadlineMs: 1,
      codec: realCodec,
      executor,
      visibility: Visibility.all,
      logs: [],
      remote: remoteOf(traces),
    }),
  );
  const textOf = (spans: SpanCondition): string => formatQuery({ traces: { kind: 'some', spans }, lastMs: null });
  return {
    ...{
      query: q,
      inside: inside.traces,
      outside: outside.traces,
      sampled: !(inside.isComplete && outside.isComplete),
    },
    differences: differences.map(({ condition, also, calls, ...counts }) => ({
      ...{ ...counts, condition: condition && textOf(condition), also: also.map(textOf), only: null, without: null },
      ...(calls === null ? {} : { calls }),
    })),
  };
}

/** The operations that customers ask for, as a node counts them. */
const operationsOf = (traces: readonly BankTrace[]): Pick<GroupsResponse, 'groups'> => ({
  groups: [...Map.groupBy(traces, ({ root }) => root.name)].map(([value, its]) => {
    const fineDurations = mergeDurations(its.map(({ durationNs }) => toSingleValueHistogram(Number(durationNs))));
    const [p50Ns, p95Ns] = [computeQuantileNs(fineDurations, 0.5), computeQuantileNs(fineDurations, 0.95)];
    const query = `root operation:${JSON.stringify(value)}`;
    const { longestNs } = fineDurations;
    return { value, query, calls: [its.length], errors: [0], longestNs, p50Ns, p95Ns, fineDurations };
  }),
});

/** In 40 rounds, the prototype named the tenant in 31 within one operation, and in 10 over all of them. */
test('the slow requests differ by their tenant, and never by their operation', async () => {
  const found = { within: 0, overall: 0 };
  for (let seed = 1; seed <= (isDeep ? 40 : 1); seed += 1) {
    const round = new BankRound(seed, { hasFaults: true });
    const { slow } = round.truth;
    const since = nsOf(roundStartMs + slow.sinceMinute * minuteMs);
    const traces = tracesOf(round).filter(({ startNs }) => startNs >= since);
    const isHit = ({ spans }: BankTrace): boolean =>
      spans.some(({ resource, name }) => resource.service === slow.service && name === slow.operation);
    const hits = Map.groupBy(traces.filter(isHit), ({ root }) => root.name);
    const [affected = ''] = [...hits].toSorted(([, a], [, b]) => b.length - a.length)[0] ?? [];
    const alone = await differencesOf(traces, `root operation:${JSON.stringify(affected)}`);
    const all = await differencesOf(traces, 'root');
    // Whoever asks why sees them as they come, and has seen enough when the tenant is there.
    const tenant = `tenant.id=${slow.tenant}`;
    const isThere = ({ findings }: Pick<PerOperationResult, 'findings'>): boolean =>
      [all, ...findings].some(({ differences }) => differences.some(({ condition }) => condition === tenant));
    const looks: Pick<PerOperationResult, 'findings'>[] = [{ findings: [] }];
    const questions = {
      fetchOperations: async () => operationsOf(traces),
      compare: async (query: string) =>
        looks.some(isThere) ? { ...all, differences: [], sampled: false } : differencesOf(traces, query),
    };
    await compareByOperation(all, 'slow', questions, (look) => void looks.push(look));
    const lines = [pickBestDifference(alone), pickBestDifference(all)].map((line) => line?.condition ?? null);
    if (lines[0] === tenant) found.within += 1;
    if (looks.some(isThere)) found.overall += 1;
    for (const line of lines) expect(line ?? '').not.toMatch(/^service:(?:mobile|web)-gateway/);
  }
  expect(Math.min(found.within, found.overall), JSON.stringify(found)).toBeGreaterThanOrEqual(isDeep ? 28 : 1);
});
