/**
 * Measures a bulk deletion of one user's traces, which share their blocks with an equal number of other traces.
 * Meanwhile, a client sends exports, lookups and statistics queries.
 */
import { execFile } from 'node:child_process';
import { setTimeout as sleep } from 'node:timers/promises';
import { promisify } from 'node:util';
import { currentProgramPath } from '../../src/cli/dev/local-process.ts';
import type { DeletionPreview, Deletion } from '../../src/common/api-types.ts';
import { formatCount } from '../../src/common/format.ts';
import { limits } from '../../src/common/limits.ts';
import { nsPerMs } from '../../src/common/units.ts';
import { getJson } from '../../test/support/json-spans.ts';
import { createSmallExport } from '../../test/support/otlp-workload.ts';
import { bytesField, fixed64Field, messageField } from '../../test/support/protobuf-writer.ts';
import { eventually, QuorateClient } from '../../test/support/quorate-client.ts';
import { SeededRandom } from '../../test/support/seeded-random.ts';
import { encodeAttribute } from '../../test/support/shop-model.ts';
import { logProgress } from '../harness/command-line.ts';
import type { SectionContext } from '../harness/section-context.ts';
import type { QuorateUnderTest } from '../harness/system-under-test.ts';
import { readMemoryMiB } from '../harness/measure.ts';
import { summarizeLatency, type LatencyStats } from '../harness/statistics.ts';
import { formatFigure, formatTable } from '../harness/table.ts';

export interface DeletionResult {
  readonly traces: number;
  /**
   * Seconds from the start of the command until the traces were found, hidden from reads, and purged from all disks.
   */
  readonly seconds: { readonly found: number; readonly hidden: number; readonly clean: number };
  /** The requests that were sent during the deletion. */
  readonly meanwhile: readonly Probe[];
  readonly elections: number;
  readonly memoryMiB: number;
}

interface Probe {
  /** The probe's label. */
  readonly what: string;
  readonly ms: LatencyStats;
  readonly failed: number;
}

const userFilter = 'user.id=4711';
const tracesPerExport = 1_000;
const waitOptions = { timeoutMs: 3_600_000 };

export async function measureDeletion({ testbed, spans = 2_000_000 }: SectionContext): Promise<DeletionResult> {
  const traceCount = Math.min(limits.deletionTracesMax, Math.ceil(spans / 2));
  const quorate = await testbed.startQuorate({}, { name: 'deleting' });
  const clients = quorate.cluster.nodes.map(({ id, http }) => new QuorateClient({ id, url: http }));
  const [client] = clients as [QuorateClient];
  logProgress(`storing ${formatCount(traceCount)} traces for one user, and an equal number for other users`);
  const { targetedIds, unrelatedIds } = await storeTraces(client, traceCount);
  const { term } = await quorate.getLeader();
  let isDone = false;
  const probing = runProbes(quorate, client, () => isDone);
  logProgress("deleting the user's traces");
  const startedMs = Date.now();
  const args = ['trace', 'delete', '--where', userFilter, '--confirm', `${traceCount}`, '--url', client.url];
  const env = Object.fromEntries(Object.entries(process.env).filter(([name]) => !name.startsWith('QUORATE_')));
  await promisify(execFile)(currentProgramPath, args, { env });
  const hiddenMs = Date.now();
  logProgress('waiting for all nodes to purge the traces');
  const fetchDeletion = (): Promise<Deletion> => getJson(`${client.url}/api/v1/deletions/1`);
  await eventually(
    'all nodes to purge the traces',
    async () => (await fetchDeletion()).nodes.every(({ state }) => state === 'clean'),
    waitOptions,
  );
  const purgedMs = Date.now();
  isDone = true;
  const probeResults = await probing;
  for (const nodeClient of clients) await verifyDeletion(nodeClient, targetedIds, unrelatedIds);
  const toElapsedSeconds = (ms: number): number => (ms - startedMs) / 1_000;
  const seconds = {
    found: toElapsedSeconds((await fetchDeletion()).atMs),
    hidden: toElapsedSeconds(hiddenMs),
    clean: toElapsedSeconds(purgedMs),
  };
  const elections = (await quorate.getLeader()).term - term;
  for (const nodeClient of clients) nodeClient.close();
  await quorate.cluster.stop();
  return { traces: traceCount, seconds, elections, ...probeResults };
}

/** Stores single-span traces. Returns the IDs of one targeted and one unrelated trace from each export. */
async function storeTraces(
  client: QuorateClient,
  traceCount: number,
): Promise<{ targetedIds: string[]; unrelatedIds: string[] }> {
  const random = new SeededRandom(40);
  const [targetedIds, unrelatedIds]: [string[], string[]] = [[], []];
  const resource = messageField(1, [encodeAttribute(1, 'service.name', 'shop')]);
  for (let sent = 0; sent < 2 * traceCount; sent += tracesPerExport) {
    const ids = Array.from({ length: Math.min(tracesPerExport, 2 * traceCount - sent) }, () => random.bytes(16));
    const nowNs = BigInt(Date.now()) * nsPerMs;
    const spans = ids.map((id, index) =>
      messageField(2, [
        bytesField(1, id),
        bytesField(2, random.bytes(8)),
        bytesField(5, 'checkout'),
        fixed64Field(7, nowNs - BigInt(1_000_000 + index)),
        fixed64Field(8, nowNs),
        encodeAttribute(9, 'user.id', index % 2 === 0 ? '4711' : `u${random.below(10_000)}`),
      ]),
    );
    const body = messageField(1, [resource, messageField(2, spans)]);
    await eventually('an acknowledgement', async () => (await client.export(body)).outcome === 'ok');
    targetedIds.push(ids[0]?.toString('hex') ?? '');
    unrelatedIds.push(ids[1]?.toString('hex') ?? '');
  }
  return { targetedIds, unrelatedIds };
}

async function runProbes(
  { servers }: QuorateUnderTest,
  client: QuorateClient,
  isDone: () => boolean,
): Promise<Pick<DeletionResult, 'meanwhile' | 'memoryMiB'>> {
  const random = new SeededRandom(41);
  const probeTrace = createSmallExport(random, { spans: 1 });
  await client.export(probeTrace.body);
  let peakMemoryMiB = 0;
  const probe = async (label: string, pauseMs: number, attempt: () => Promise<boolean>): Promise<Probe> => {
    const latenciesMs: number[] = [];
    let failureCount = 0;
    while (!isDone()) {
      const startedMs = performance.now();
      if (!(await attempt().catch(() => false))) failureCount += 1;
      latenciesMs.push(performance.now() - startedMs);
      peakMemoryMiB = Math.max(peakMemoryMiB, ...servers.map(({ pid }) => readMemoryMiB(pid)));
      await sleep(pauseMs);
    }
    return { what: label, ms: summarizeLatency(latenciesMs), failed: failureCount };
  };
  const queryServices = async (): Promise<boolean> => {
    const response = await fetch(`${client.url}/api/v1/services`);
    return (await response.text()).includes('"shop"');
  };
  const sendExport = async (): Promise<boolean> =>
    (await client.export(createSmallExport(random, { spans: 1 }).body)).outcome === 'ok';
  const probes = await Promise.all([
    probe('export', 100, sendExport),
    probe('lookup', 100, async () => (await client.fetchSpanIds(probeTrace.traceId)).length === 1),
    probe('statistics of all spans', 5_000, queryServices),
  ]);
  return { meanwhile: probes, memoryMiB: peakMemoryMiB };
}

async function verifyDeletion(
  client: QuorateClient,
  targetedIds: readonly string[],
  unrelatedIds: readonly string[],
): Promise<void> {
  const { json } = await client.sendAdminRequest('POST', '/api/v1/deletions/found', { where: userFilter });
  if ((json as DeletionPreview).traces !== 0)
    throw new Error(`${client.id} still finds deleted traces: ${JSON.stringify(json)}`);
  for (const id of targetedIds)
    if ((await client.fetchSpanIds(id)).length > 0) throw new Error(`${client.id} still returns deleted trace ${id}`);
  for (const id of unrelatedIds)
    if ((await client.fetchSpanIds(id)).length !== 1)
      throw new Error(`${client.id} is missing trace ${id}, which was not deleted`);
}

export function renderDeletion({ traces, seconds, meanwhile, elections, memoryMiB }: DeletionResult): string[] {
  const rows = meanwhile.map(({ what, ms, failed }) => [
    what,
    ...[ms.p50, ms.p99, ms.max].map(formatFigure),
    `${failed} of ${ms.count}`,
  ]);
  return [
    `Deletion of one user's ${formatCount(traces)} traces, stored with an equal number of other traces: found after ${formatFigure(seconds.found)} s, ` +
      `hidden after ${formatFigure(seconds.hidden)} s, purged from all disks after ${formatFigure(seconds.clean)} s.`,
    `${elections} elections; peak memory per node ${formatFigure(memoryMiB)} MiB. Latency in ms during the deletion:`,
    ...formatTable(['', 'p50', 'p99', 'max', 'failed'], rows),
  ];
}
