/**
 * The `tenants` section. It compares search time and ingest CPU time on three clusters that take turns: a baseline
 * checkout, this checkout without tenants, and this checkout with 100 tenants that each have a token. It then measures
 * a quiet tenant on one node, alone and while another tenant floods that node with exports and searches.
 */
import { join } from 'node:path';
import { setTimeout as delay } from 'node:timers/promises';
import { currentProgramPath } from '../../src/cli/dev/local-process.ts';
import { HttpClient } from '../../test/support/http.ts';
import { OtlpWorkload } from '../../test/support/otlp-workload.ts';
import { createTokenEntry, deriveTestToken, writeAuthFile } from '../../test/support/secrets.ts';
import { sendChecked, runWorkers, requestTimeoutMs } from '../harness/clients.ts';
import { logProgress } from '../harness/command-line.ts';
import { type Phase, type RunOptions, runPhase } from '../harness/phases.ts';
import { type LatencyStats, summarizeLatency, summarizeRatios, sum, sumBy } from '../harness/statistics.ts';
import type { QuorateUnderTest } from '../harness/system-under-test.ts';
import { formatRoundStats, formatTable, formatVerdict, formatRounds } from '../harness/table.ts';
import type { Testbed } from '../harness/testbed.ts';
import { withGenerator } from '../load/generator.ts';
import { closedLoop, type LoadResult, type LoadSetup, peakLoad, spansPerBatch } from '../load/load-messages.ts';
import { searchLimit } from '../search/search-client.ts';

/** `plain` is this checkout without tenants. */
const variants = ['baseline', 'plain', 'tenants'] as const;
type Variant = (typeof variants)[number];
type Clusters = Readonly<Record<Variant, QuorateUnderTest>>;

/** One cost, with a value per round for each cluster. */
type CostRow = { readonly label: string } & Readonly<Record<Variant, number[]>>;

interface SearchResult {
  /** Of the successful searches, in milliseconds. */
  readonly latency: LatencyStats;
  readonly rejectedCount: number;
}

interface TenantRun {
  readonly exports: LoadResult;
  readonly searches: SearchResult;
}

export interface TenantsResult {
  readonly baseline: string;
  readonly bytesPerSpan: number;
  /** The number of spans that the searches cover. */
  readonly spans: number;
  readonly costs: readonly CostRow[];
  readonly ingestPhases: readonly Phase[];
  /** One run per round: the quiet tenant alone, the quiet tenant during the flood, and the flooding tenant. */
  readonly isolation: Readonly<Record<'alone' | 'flooded' | 'flood', TenantRun[]>>;
}

const tenants = Array.from({ length: 100 }, (_, index) => `tenant-${index}`);
const [quietTenant, floodingTenant] = ['tenant-0', 'tenant-1'];
/** A client that reads all tenants, so that its searches have the same results as those on the other clusters. */
const reader = 'reader';
/** Bloom filters cannot prune a range comparison, so every span is read. User IDs are strings, so no span matches. */
const fullScanQuery = 'user.id>5';
const quietQuery = 'service:payment';
const queries = [quietQuery, 'service:payment error', 'http.status=500', fullScanQuery];
const exportSizes = [spansPerBatch, 8];
/** A phase lasts this fraction of `--seconds`, so that the section takes less than five minutes by default. */
const phaseFraction = 0.3;
/** Each query is repeated for this fraction of a phase. */
const searchFraction = 0.1;
const maxRatios = { plain: 1.02, tenants: 1.1 };
const quietLoad = { spansPerExport: 64, bytesPerSecond: 1e6, searchPauseMs: 20 };
const floodLoad = { exportsInFlight: 512, searchesInFlight: 8 };

export async function measureTenants(
  testbed: Testbed,
  baselineProgram: string,
  { rounds, seconds, spans }: RunOptions & { readonly spans: number },
): Promise<TenantsResult> {
  const options = { rounds, seconds: seconds * phaseFraction };
  const auth = writeAuthFile(join(testbed.directory, 'tenants.json'), {
    tokens: [
      ...tenants.map((tenant) => createTokenEntry(tenant, ['read', 'write'], { tenants: [tenant] })),
      createTokenEntry(reader, ['read'], { tenants }),
    ],
    anonymous: ['read', 'metrics'],
  });
  logProgress('starting three clusters');
  const clusters = {
    baseline: await testbed.startQuorate({}, { name: 'tenants-baseline', program: baselineProgram }),
    plain: await testbed.startQuorate({}, { name: 'tenants-plain' }),
    tenants: await testbed.startQuorate({ QUORATE_AUTH: auth }, { name: 'tenants' }),
  };
  // Searches run first, while all clusters hold the same spans.
  const workload = new OtlpWorkload({ seed: 1, batches: 32, spansPerBatch, startMs: Date.now() - 600_000 });
  const exportCount = Math.ceil(spans / spansPerBatch);
  for (const variant of variants) await storeExports(clusters, variant, workload, exportCount);
  const searchCosts = await measureSearchCosts(clusters, options);
  const ingest = await measureIngestCosts(clusters, options);
  for (const variant of ['baseline', 'plain'] as const) await testbed.removeCluster(clusters[variant].cluster);
  const isolation = await measureIsolation(clusters.tenants, options);
  await testbed.removeCluster(clusters.tenants.cluster);
  return {
    baseline: baselineProgram === currentProgramPath ? 'this checkout' : baselineProgram,
    bytesPerSpan: workload.averageBytes / spansPerBatch,
    spans: exportCount * spansPerBatch,
    costs: [...ingest.costs, ...searchCosts],
    ingestPhases: ingest.phases,
    isolation,
  };
}

const connect = ({ cluster }: QuorateUnderTest): HttpClient => new HttpClient(cluster.node('n1').http);
const getHeaders = (client: string | undefined): Record<string, string> =>
  client === undefined ? {} : { authorization: `Bearer ${deriveTestToken(client)}` };
const createRow = (label: string): CostRow => ({ label, baseline: [], plain: [], tenants: [] });
/** Rotates the order of the clusters, so that none of them always follows the same one. */
const orderVariants = (round: number): Variant[] => variants.map((_, n) => variants[(n + round) % 3] as Variant);

/** Sends eight exports at a time, so that blocks mix tenants. */
async function storeExports(
  clusters: Clusters,
  variant: Variant,
  workload: OtlpWorkload,
  count: number,
): Promise<void> {
  logProgress(`storing spans to search: ${variant}`);
  const client = connect(clusters[variant]);
  await runWorkers(8, Array.from({ length: count }).keys(), (index) => {
    const tenant = variant === 'tenants' ? tenants[index % tenants.length] : undefined;
    const headers = { 'content-type': 'application/x-protobuf', ...getHeaders(tenant) };
    const request = { method: 'POST', path: '/v1/traces', headers, body: workload.body(index) } as const;
    return sendChecked(client, request, requestTimeoutMs);
  }).finally(() => client.close());
}

interface SearchLoad {
  readonly query: string;
  /** The name of the token to send. Undefined on a cluster without tenants. */
  readonly client: string | undefined;
  readonly seconds: number;
  readonly inFlight?: number;
  readonly pauseMs?: number;
}

/** Repeats the first page of a search, at least once. */
async function runSearches(system: QuorateUnderTest, load: SearchLoad): Promise<SearchResult> {
  const { query, seconds, inFlight = 1, pauseMs = 0 } = load;
  const client = connect(system);
  const path = `/api/v1/traces?${new URLSearchParams({ q: query, limit: String(searchLimit) }).toString()}`;
  const endMs = performance.now() + seconds * 1_000;
  const latenciesMs: number[] = [];
  let rejectedCount = 0;
  const repeatSearch = async (): Promise<void> => {
    do {
      const startMs = performance.now();
      const { status, body } = await client.send({
        path,
        headers: getHeaders(load.client),
        timeoutMs: requestTimeoutMs,
      });
      if (status === 200) latenciesMs.push(performance.now() - startMs);
      else if (status === 503) rejectedCount += 1;
      else throw new Error(`a search failed with ${status}: ${body.toString()}`);
      if (pauseMs > 0) await delay(pauseMs);
    } while (performance.now() < endMs);
  };
  await Promise.all(Array.from({ length: inFlight }, repeatSearch)).finally(() => client.close());
  return { latency: summarizeLatency(latenciesMs), rejectedCount };
}

async function measureSearchCosts(clusters: Clusters, { rounds, seconds }: RunOptions): Promise<CostRow[]> {
  const rows: CostRow[] = [];
  for (const query of queries)
    for (const [scope, client] of Object.entries({ 'all tenants': reader, 'one tenant': quietTenant })) {
      const row = createRow(`search p50 ms: ${query} (${scope})`);
      logProgress(row.label);
      // Round 0 warms up the JIT and the caches.
      for (let round = 0; round <= rounds; round += 1)
        for (const variant of orderVariants(round)) {
          const load = { query, client: variant === 'tenants' ? client : undefined, seconds: seconds * searchFraction };
          const { latency } = await runSearches(clusters[variant], load);
          if (round > 0) row[variant].push(latency.p50);
        }
      rows.push(row);
    }
  return rows;
}

const createSetup = (system: QuorateUnderTest, writers: readonly string[], size: number, seed: number): LoadSetup => ({
  target: { ...system.getTarget(), exportTokens: writers.map(deriveTestToken) },
  batches: Math.ceil(16_384 / size),
  spansPerBatch: size,
  seed,
});

async function measureIngestCosts(
  clusters: Clusters,
  { rounds, seconds }: RunOptions,
): Promise<{ readonly costs: readonly CostRow[]; readonly phases: readonly Phase[] }> {
  const costs: CostRow[] = [];
  const phases: Phase[] = [];
  for (const size of exportSizes) {
    const row = createRow(`ingest CPU us/span: exports of ${size} spans`);
    for (const variant of variants) {
      const system = clusters[variant];
      await system.generator.setUp(createSetup(system, variant === 'tenants' ? tenants : [], size, size));
      await system.runLoad({ seconds: seconds / 2, ...peakLoad });
    }
    for (let round = 1; round <= rounds; round += 1)
      for (const variant of orderVariants(round)) {
        const name = `${variant}, exports of ${size} spans`;
        const phase = await runPhase({ name, round }, clusters[variant], { seconds, ...peakLoad });
        row[variant].push(phase.cpuUsPerSpan);
        phases.push(phase);
      }
    costs.push(row);
  }
  return { costs, phases };
}

/** The flooding tenant has no rate limit, and never backs off. */
async function measureIsolation(
  system: QuorateUnderTest,
  { rounds, seconds }: RunOptions,
): Promise<TenantsResult['isolation']> {
  const result: TenantsResult['isolation'] = { alone: [], flooded: [], flood: [] };
  const spec = { seconds, nodeIndexes: [0], noRetry: true };
  const runSearchesDuring = async (
    exports: Promise<LoadResult>,
    load: Omit<SearchLoad, 'seconds'>,
  ): Promise<TenantRun> => {
    const [exportResult, searches] = await Promise.all([exports, runSearches(system, { ...load, seconds })]);
    return { exports: exportResult, searches };
  };
  const runQuietTenant = (): Promise<TenantRun> =>
    runSearchesDuring(
      system.runLoad({ ...spec, ingest: { kind: 'open', bytesPerSecond: quietLoad.bytesPerSecond, isCoarse: true } }),
      { query: quietQuery, client: quietTenant, pauseMs: quietLoad.searchPauseMs },
    );
  await system.generator.setUp(createSetup(system, [quietTenant], quietLoad.spansPerExport, 2));
  await withGenerator(createSetup(system, [floodingTenant], spansPerBatch, 3), async (floodGenerator) => {
    for (let round = 1; round <= rounds; round += 1) {
      logProgress(`round ${round}: a quiet tenant, alone and during a flood`);
      result.alone.push(await runQuietTenant());
      const [flood, flooded] = await Promise.all([
        runSearchesDuring(floodGenerator.run({ ...spec, ...closedLoop(floodLoad.exportsInFlight) }), {
          query: fullScanQuery,
          client: floodingTenant,
          inFlight: floodLoad.searchesInFlight,
        }),
        runQuietTenant(),
      ]);
      result.flood.push(flood);
      result.flooded.push(flooded);
    }
  });
  return result;
}

export function renderTenants({ baseline, spans, costs, ingestPhases, isolation }: TenantsResult): string[] {
  const costRows = costs.map((row) => [
    row.label,
    ...variants.map((variant) => formatRounds(row[variant])),
    ...(['plain', 'tenants'] as const).flatMap((variant) => {
      const ratios = summarizeRatios(row[variant], row.baseline);
      return [formatRoundStats(ratios), formatVerdict(ratios.median <= maxRatios[variant])];
    }),
  ]);
  const columns = [isolation.alone, isolation.flooded, isolation.flood];
  const formatMedians = (label: string, pick: (run: TenantRun) => number): string[] => [
    label,
    ...columns.map((runs) => formatRounds(runs.map(pick))),
  ];
  const formatTotals = (label: string, pick: (run: TenantRun) => number): string[] => [
    label,
    ...columns.map((runs) => String(sum(runs.map(pick)))),
  ];
  const withTenants = `${tenants.length} tenants`;
  const elections = sumBy(ingestPhases, (phase) => phase.elections);
  const errors = sum(ingestPhases.flatMap(({ load }) => Object.values(load.errors)));
  return [
    `Tenants. The baseline is ${baseline}. Searches cover ${spans} spans. Ingest had ${elections} elections and ${errors} errors.`,
    `The target ratio to the baseline is at most ${maxRatios.plain} without tenants, and ${maxRatios.tenants} with ${tenants.length} tenants:`,
    ...formatTable(
      ['', 'baseline', 'no tenants', withTenants, 'ratio: no tenants', '', `ratio: ${withTenants}`, ''],
      costRows,
    ),
    '',
    `A quiet tenant, and one that keeps ${floodLoad.exportsInFlight} exports and ${floodLoad.searchesInFlight} full scans in flight on the same node:`,
    ...formatTable(
      ['', 'quiet, alone', 'quiet, during the flood', 'flooding'],
      [
        formatMedians('acknowledged MB/s', ({ exports }) => exports.bytesPerSecond / 1e6),
        formatMedians('export p50 ms', ({ exports }) => exports.ack.p50),
        formatMedians('export p99 ms', ({ exports }) => exports.ack.p99),
        formatTotals('exports acknowledged', ({ exports }) => exports.ack.count),
        formatTotals('exports rejected', ({ exports }) => sum(Object.values(exports.refused))),
        formatTotals('export errors', ({ exports }) => sum(Object.values(exports.errors))),
        formatMedians('search p50 ms', ({ searches }) => searches.latency.p50),
        formatMedians('search p99 ms', ({ searches }) => searches.latency.p99),
        formatTotals('searches completed', ({ searches }) => searches.latency.count),
        formatTotals('searches rejected', ({ searches }) => searches.rejectedCount),
      ],
    ),
  ];
}
