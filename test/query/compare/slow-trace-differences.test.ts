/**
 * Root cause analysis of slow requests in a simulated bank, in which one call is slower for one tenant. The slowest
 * calls of each operation are compared with its other calls, and the web UI's logic must identify the tenant.
 */
import { expect, test } from 'vitest';
import {
  bytesField,
  type EncodedProtobuf,
  fixed64Field,
  messageField,
  varintField,
} from '../../../src/cli/dev/sample/protobuf-writer.ts';
import { encodeAttribute } from '../../../src/cli/dev/sample/span-fields.ts';
import type { WatchedSpan } from '../../../src/service/changes/watched-span.ts';
import { mergeDurations, toSingleValueHistogram, computeQuantileNs } from '../../../src/common/duration-histogram.ts';
import type { GroupsResponse } from '../../../src/common/api-types.ts';
import { realCodec } from '../../../src/platform/real/codec.ts';
import { openRealExecutor } from '../../../src/platform/real/executor.ts';
import { compareTraces } from '../../../src/query/compare/compare-traces.ts';
import { narrowQuery } from '../../../src/query/language/query-rewrites.ts';
import { formatQuery } from '../../../src/query/language/format-query.ts';
import { parseQuery } from '../../../src/query/language/parse-query.ts';
import type { SpanCondition } from '../../../src/query/language/query.ts';
import { createReadView, type RemoteTraces, type RollupWindow } from '../../../src/query/read-view.ts';
import { minuteMs } from '../../../src/common/units.ts';
import { computeBaselines, buildSlowCallCondition } from '../../../src/query/statistics/baselines.ts';
import { BankRound, roundMinutes, roundStartMs } from '../../service/changes/bank-round.ts';
import { type Differences, pickBestDifference } from '../../../ui/views/traces/differences.ts';
import { type PerOperationResult, compareByOperation } from '../../../ui/views/traces/per-operation-differences.ts';
import { isDeep } from '../../support/depth.ts';
import { computeNaiveRollups } from '../naive-rollups.ts';
import { Visibility } from '../../../src/query/visibility.ts';
import { createTestView } from '../stored-windows.ts';
import { toWindowRollups } from '../window-rollups.ts';
import { readNoDuplicates } from '../no-duplicates.ts';

const executor = openRealExecutor();
const minutes = { first: roundStartMs / minuteMs, end: roundStartMs / minuteMs + roundMinutes };

interface BankTrace {
  readonly id: Buffer;
  readonly root: WatchedSpan;
  readonly spans: readonly WatchedSpan[];
  readonly startNs: bigint;
  readonly durationNs: bigint;
}

const msToNs = (ms: number): bigint => BigInt(Math.round(ms * 1e3)) * 1_000n;
const getEndNs = ({ startMs, durationMs }: WatchedSpan): bigint => msToNs(startMs + durationMs);

/** Returns the traces in order of start time. */
const generateTraces = (round: BankRound): BankTrace[] =>
  Array.from(round.generateTraces(), (spans, index) => {
    const root = spans[0] as WatchedSpan;
    const startNs = msToNs(root.startMs);
    const id = Buffer.from(`${index}`.padStart(32, 'a'), 'hex');
    return { id, root, spans, startNs, durationNs: getEndNs(root) - startNs };
  });

/** Evaluates a condition on the root span. Supports only the kinds of condition that these comparisons use. */
function matchesRoot(trace: BankTrace, condition: SpanCondition): boolean {
  const { root, durationNs } = trace;
  switch (condition.kind) {
    case 'and':
      return condition.operands.every((operand) => matchesRoot(trace, operand));
    case 'or':
      return condition.operands.some((operand) => matchesRoot(trace, operand));
    case 'not':
      return !matchesRoot(trace, condition.operands);
    case 'service':
      return condition.test.kind === 'equals' && condition.test.text === root.resource.service;
    case 'operation':
      return condition.test.kind === 'equals' && condition.test.text === root.name;
    case 'span-kind':
      return condition.value === root.kind;
    case 'root':
      return true;
    case 'duration':
      return condition.operator === '>' && durationNs > condition.ns;
    default:
      throw new Error(`unsupported condition kind: ${condition.kind}`);
  }
}

function encodeTrace({ id, spans }: BankTrace): EncodedProtobuf {
  const spanId = (index: number): Buffer => Buffer.from(`${index}`.padStart(16, 'b'), 'hex');
  return Buffer.concat(
    spans.map((span, index) => {
      const { resource: source, name, kind, parent, startMs, attributes, peer, hasFailed } = span;
      const spanAttributes = [...attributes, ...(peer === null ? [] : [[peer.key, peer.value] as const])];
      const resource = [['service.name', source.service] as const, ...source.attributes];
      const message = messageField(2, [
        ...[bytesField(1, id), bytesField(2, spanId(index)), ...(parent < 0 ? [] : [bytesField(4, spanId(parent))])],
        ...[
          bytesField(5, name),
          varintField(6, kind),
          fixed64Field(7, msToNs(startMs)),
          fixed64Field(8, getEndNs(span)),
        ],
        ...spanAttributes.map(([key, value]) => encodeAttribute(9, key, value)),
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

/** Serves the traces like the cells of a gateway, so that only those that are compared need to be encoded. */
function createRemote(traces: readonly BankTrace[]): RemoteTraces {
  const byId = new Map(traces.map((trace) => [trace.id.toString('latin1'), trace]));
  return {
    finders: [
      async function* (condition, { fromNs, toNs }) {
        const matches = traces.filter(
          (trace) => trace.startNs >= fromNs && trace.startNs <= toNs && matchesRoot(trace, condition),
        );
        yield {
          traces: matches.toReversed().map(({ id, startNs }) => ({ id: id.toString('latin1'), newestNs: startNs })),
          searchedToNs: null,
        };
      },
    ],
    read: async (id) => [encodeTrace(byId.get(Buffer.from(id).toString('latin1')) as BankTrace)],
  };
}

/** Compares the slow traces that match `q` with the other matching traces, as a node does. */
async function findDifferences(traces: readonly BankTrace[], q: string): Promise<Differences> {
  const query = parseQuery(q).traces;
  const rollups = computeNaiveRollups(
    traces.map(({ root, startNs, durationNs }) => ({
      ...{ traceId: '', name: root.name, kind: root.kind, scope: {} },
      startTimeUnixNano: String(startNs),
      endTimeUnixNano: String(startNs + durationNs),
      resource: { attributes: [{ key: 'service.name', value: { stringValue: root.resource.service } }] },
    })),
  );
  const window = {
    readRollups: async () => toWindowRollups(rollups),
    readDuplicates: readNoDuplicates,
    reroutedSpans: [],
    hour: null,
  } as unknown as RollupWindow;
  const time = { fromMs: minutes.first * minuteMs, toMs: minutes.end * minuteMs };
  const baselines = await computeBaselines(createTestView([window]), time, query);
  const slow = buildSlowCallCondition(baselines.operations);
  const { inside, outside, isOutsideCapped, differences } = await compareTraces(
    {
      ...{ inside: narrowQuery(query, slow), outside: narrowQuery(query, { kind: 'not', operands: slow }) },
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
      remote: createRemote(traces),
    }),
  );
  const formatCondition = (spans: SpanCondition): string =>
    formatQuery({ traces: { kind: 'some', spans }, lastMs: null });
  return {
    ...{
      query: q,
      inside: inside.traces,
      outside: outside.traces,
      sampled: !(inside.isComplete && outside.isComplete),
      baselineCapped: isOutsideCapped,
    },
    differences: differences.map(({ condition, also, calls, ...counts }) => ({
      ...{
        ...counts,
        condition: condition && formatCondition(condition),
        also: also.map(formatCondition),
        only: null,
        without: null,
      },
      ...(calls === null ? {} : { calls }),
    })),
  };
}

/** Groups the traces by root operation, as a node does. */
const groupByOperation = (traces: readonly BankTrace[]): Pick<GroupsResponse, 'groups'> => ({
  groups: [...Map.groupBy(traces, ({ root }) => root.name)].map(([value, operationTraces]) => {
    const fineDurations = mergeDurations(
      operationTraces.map(({ durationNs }) => toSingleValueHistogram(Number(durationNs))),
    );
    const [p50Ns, p95Ns] = [computeQuantileNs(fineDurations, 0.5), computeQuantileNs(fineDurations, 0.95)];
    const query = `root operation:${JSON.stringify(value)}`;
    const { longestNs } = fineDurations;
    return { value, query, calls: [operationTraces.length], errors: [0], longestNs, p50Ns, p95Ns, fineDurations };
  }),
});

// The analysis is statistical, so a deep run requires only 28 successes in 40 simulations.
test('attributes slow requests to their tenant, and never to their operation', async () => {
  const successes = { within: 0, overall: 0 };
  for (let seed = 1; seed <= (isDeep ? 40 : 1); seed += 1) {
    const round = new BankRound(seed, { hasFaults: true });
    const { slow } = round.truth;
    const sinceNs = msToNs(roundStartMs + slow.sinceMinute * minuteMs);
    const traces = generateTraces(round).filter(({ startNs }) => startNs >= sinceNs);
    const isAffected = ({ spans }: BankTrace): boolean =>
      spans.some(({ resource, name }) => resource.service === slow.service && name === slow.operation);
    const affectedByOperation = Map.groupBy(traces.filter(isAffected), ({ root }) => root.name);
    const [affected = ''] = [...affectedByOperation].toSorted(([, a], [, b]) => b.length - a.length)[0] ?? [];
    const withinOperation = await findDifferences(traces, `root operation:${JSON.stringify(affected)}`);
    const acrossOperations = await findDifferences(traces, 'root');
    // Results arrive incrementally. Like a user, stop comparing once the tenant appears.
    const tenant = `tenant.id=${slow.tenant}`;
    const hasTenant = ({ findings }: Pick<PerOperationResult, 'findings'>): boolean =>
      [acrossOperations, ...findings].some(({ differences }) =>
        differences.some(({ condition }) => condition === tenant),
      );
    const updates: Pick<PerOperationResult, 'findings'>[] = [{ findings: [] }];
    const backend = {
      fetchOperations: async () => groupByOperation(traces),
      compare: async (query: string) =>
        updates.some(hasTenant)
          ? { ...acrossOperations, differences: [], sampled: false }
          : findDifferences(traces, query),
    };
    await compareByOperation(acrossOperations, 'slow', backend, (update) => void updates.push(update));
    const bestConditions = [pickBestDifference(withinOperation), pickBestDifference(acrossOperations)].map(
      (best) => best?.condition ?? null,
    );
    if (bestConditions[0] === tenant) successes.within += 1;
    if (updates.some(hasTenant)) successes.overall += 1;
    for (const best of bestConditions) expect(best ?? '').not.toMatch(/^service:(?:mobile|web)-gateway/);
  }
  expect(Math.min(successes.within, successes.overall), JSON.stringify(successes)).toBeGreaterThanOrEqual(
    isDeep ? 28 : 1,
  );
});
