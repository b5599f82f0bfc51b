/** Runs the same queries on an unpacked and a packed node in turn, and fails if their results differ. */
import { inspect, isDeepStrictEqual } from 'node:util';
import type { LocalNode } from '../../cluster/local-node.ts';
import { formatCount } from '../../src/common/format.ts';
import { iterateSpans } from '../../src/otlp/read-trace.ts';
import type { HttpClient } from '../../test/support/http.ts';
import { addRawSpans, type RawSpans } from '../../test/support/raw-spans.ts';
import { SeededRandom } from '../../test/support/seeded-random.ts';
import { withClient, sendChecked } from '../harness/clients.ts';
import { logProgress } from '../harness/command-line.ts';
import { getPid, startCpuMeter, timeMs } from '../harness/measure.ts';
import { percentile, summarizeRatios } from '../harness/statistics.ts';
import { formatFigure, formatRoundStats, formatTable, formatMedian } from '../harness/table.ts';
import type { Testbed } from '../harness/testbed.ts';
import { spansPerBatch } from '../load/load-messages.ts';
import { encodeExports, replayExports, type SourceSpan } from './dataset.ts';
import { createQueryCases, type QueryCase, type QueryResult } from './query-cases.ts';
import { type BySide, sides, withStores } from './stores.ts';

/** One round on one node. */
interface Sample {
  readonly medianMs: number;
  /** The node's mean CPU time per request. */
  readonly cpuMs: number;
}

interface QueryRow {
  readonly label: string;
  readonly samples: BySide<readonly Sample[]>;
  readonly notes: readonly string[];
}

export interface QueriesResult {
  readonly spans: number;
  readonly packingCpuUsPerSpan: number;
  readonly rows: readonly QueryRow[];
}

export interface QueriesOptions {
  readonly baselineProgram: string;
  /** Rounded up to a whole number of passes over the data set. */
  readonly spans: number;
  readonly rounds: number;
}

/** A fast query is repeated for this long, because the kernel reports CPU time in steps of 10 ms. */
const minSampleMs = 400;
const lookupsPerRound = 200;

export async function measureQueries(
  testbed: Testbed,
  dataset: readonly SourceSpan[],
  { baselineProgram, spans: minSpans, rounds }: QueriesOptions,
): Promise<QueriesResult> {
  const passCount = Math.ceil(minSpans / dataset.length);
  const spans = passCount * dataset.length;
  const bodies = encodeExports(dataset, () => spansPerBatch);
  const { cases, needleExport } = createQueryCases(bodies, passCount);
  const traceIds = new Set<string>();
  function* createExports(): Generator<Buffer, void, void> {
    yield needleExport;
    for (const body of replayExports(bodies, passCount)) {
      traceIds.add(iterateSpans(body).next().value?.traceId ?? '');
      yield body;
    }
  }
  logProgress(`storing ${formatCount(spans)} spans on two nodes, and packing one of them`);
  const options = { name: 'queries', baselineProgram, createExports, inFlight: 16 };
  return withStores(testbed, options, async ({ nodes, packingCpuUs }) => {
    const rows = [await measureLookups(nodes, [...traceIds], rounds)];
    for (const queryCase of cases) rows.push(await measureCase(nodes, queryCase, rounds));
    return { spans, packingCpuUsPerSpan: packingCpuUs / spans, rows };
  });
}

/** Repeats `request` while `shouldContinue` holds, and at least once. */
async function takeSample(
  node: LocalNode,
  request: (client: HttpClient, index: number) => Promise<unknown>,
  shouldContinue: (count: number, elapsedMs: number) => boolean,
): Promise<Sample> {
  const latenciesMs: number[] = [];
  const [readUsedUs, startMs] = [startCpuMeter([getPid(node)]), performance.now()];
  await withClient(node.http, async (client) => {
    do latenciesMs.push(await timeMs(() => request(client, latenciesMs.length)));
    while (shouldContinue(latenciesMs.length, performance.now() - startMs));
  });
  const cpuMs = readUsedUs() / 1_000 / latenciesMs.length;
  return { medianMs: percentile(latenciesMs, 0.5), cpuMs };
}

function assertEqual(label: string, actual: unknown, expected: unknown): void {
  const format = (value: unknown): string => inspect(value, { maxArrayLength: 10, maxStringLength: 80 });
  if (!isDeepStrictEqual(actual, expected))
    throw new Error(`${label}: got ${format(actual)}, but expected ${format(expected)}`);
}

async function measureCase(
  nodes: BySide<LocalNode>,
  { label, run, expected, isSlow }: QueryCase,
  rounds: number,
): Promise<QueryRow> {
  logProgress(label);
  const samples = { baseline: [] as Sample[], packed: [] as Sample[] };
  const notes = new Map<string, string>();
  let reference = expected;
  // Round 0 warms up.
  for (let round = isSlow ? 1 : 0; round <= (isSlow ? 1 : rounds); round += 1)
    for (const side of sides) {
      const results: QueryResult[] = [];
      const request = async (client: HttpClient): Promise<unknown> => results.push(await run(client));
      const sample = await takeSample(nodes[side], request, (_, elapsedMs) => elapsedMs < minSampleMs);
      if (round > 0) samples[side].push(sample);
      for (const { value, caveat } of results)
        if (caveat === undefined) assertEqual(`${label} on the ${side} node`, value, (reference ??= value));
        else if (round > 0) notes.set(side, `${side} is inexact, and was not checked: ${caveat}`);
    }
  const sizeNote = reference instanceof Set ? [`${formatCount(reference.size)} traces`] : [];
  return { label, samples, notes: [...sizeNote, ...notes.values()] };
}

/** Looks up random traces from the whole store, so that most of their packs are not open. */
async function measureLookups(
  nodes: BySide<LocalNode>,
  traceIds: readonly string[],
  rounds: number,
): Promise<QueryRow> {
  const label = 'lookup by ID';
  logProgress(label);
  const random = new SeededRandom(2);
  const samples = { baseline: [] as Sample[], packed: [] as Sample[] };
  const headers = { accept: 'application/x-protobuf' };
  for (let round = 0; round <= rounds; round += 1) {
    const paths = Array.from({ length: lookupsPerRound }, () => `/api/v1/traces/${random.pick(traceIds)}`);
    const spans: BySide<RawSpans> = { baseline: new Map(), packed: new Map() };
    for (const side of sides) {
      const bodies: Buffer[] = [];
      const request = async (client: HttpClient, index: number): Promise<unknown> =>
        bodies.push((await sendChecked(client, { path: paths[index] ?? '', headers })).body);
      const sample = await takeSample(nodes[side], request, (count) => count < paths.length);
      if (round > 0) samples[side].push(sample);
      for (const body of bodies) addRawSpans(spans[side], body);
    }
    assertEqual(`${label} on the packed node`, spans.packed, spans.baseline);
  }
  return { label, samples, notes: [] };
}

export function renderQueries({ spans, packingCpuUsPerSpan, rows }: QueriesResult): string[] {
  const formatCells = ({ samples }: QueryRow, field: keyof Sample): string[] => {
    const [baseline = [], packed = []] = sides.map((side) => samples[side].map((sample) => sample[field]));
    return [formatMedian(baseline), formatMedian(packed), formatRoundStats(summarizeRatios(baseline, packed))];
  };
  return [
    `Queries over ${formatCount(spans)} spans on one node. Packing and verification took ${formatFigure(packingCpuUsPerSpan)} us of CPU time per span.`,
    ...formatTable(
      ['', 'p50 ms: baseline', 'packed', 'speedup', 'CPU ms: baseline', 'packed', 'speedup', ''],
      rows.map((row) => [
        row.label,
        ...formatCells(row, 'medianMs'),
        ...formatCells(row, 'cpuMs'),
        row.notes.join('; '),
      ]),
      7,
    ),
  ];
}
