/**
 * One command deletes very many traces of one person, which share their blocks with as many traces of others. Meanwhile a client exports,
 * looks up and asks for statistics.
 */
import { execFile } from 'node:child_process';
import { performance } from 'node:perf_hooks';
import { setTimeout as sleep } from 'node:timers/promises';
import { promisify } from 'node:util';
import { thisVersion } from '../../cluster/local-process.ts';
import type { DeletableTraces, Deletion } from '../../src/common/http-answers.ts';
import { nsPerMs } from '../../src/common/units.ts';
import { smallExport } from '../../test/support/otlp-workload.ts';
import { bytesField, fixed64Field, messageField } from '../../test/support/protobuf-writer.ts';
import { eventually, QuorateClient } from '../../test/support/quorate-client.ts';
import { SeededRandom } from '../../test/support/seeded-random.ts';
import { attribute } from '../../test/support/shop-model.ts';
import { logProgress } from '../harness/command-line.ts';
import type { QuorateUnderTest } from '../harness/system-under-test.ts';
import { readMemoryMiB } from '../harness/measure.ts';
import type { Testbed } from '../harness/testbed.ts';
import { summarizeLatency, type LatencyStats } from '../harness/statistics.ts';
import { formatFigure, formatTable } from '../harness/table.ts';

export interface DeletionResult {
  readonly traces: number;
  /** From the start of the command. */
  readonly seconds: { readonly found: number; readonly hidden: number; readonly clean: number };
  readonly meanwhile: readonly Probe[];
  readonly elections: number;
  readonly memoryMiB: number;
}

interface Probe {
  readonly what: string;
  readonly ms: LatencyStats;
  readonly failed: number;
}

const person = 'user.id=4711';
const tracesPerExport = 1_000;
const patience = { timeoutMs: 3_600_000 };

export async function measureDeletion(stage: Testbed, traces: number): Promise<DeletionResult> {
  const quorate = await stage.startQuorate({}, { name: 'deleting' });
  const clients = quorate.cluster.nodes.map(({ id, http }) => new QuorateClient({ id, url: http }));
  const [client] = clients as [QuorateClient];
  logProgress(`storing ${traces.toLocaleString('en')} traces of one person, and as many of others`);
  const { own, others } = await store(client, traces);
  const { term } = await quorate.getLeader();
  let isOver = false;
  const watching = watch(quorate, client, () => isOver);
  logProgress('deleting them');
  const beganMs = Date.now();
  const args = ['trace', 'delete', '--where', person, '--confirm', `${traces}`, '--url', client.url];
  const env = Object.fromEntries(Object.entries(process.env).filter(([name]) => !name.startsWith('QUORATE_')));
  await promisify(execFile)(thisVersion, args, { env });
  const hiddenMs = Date.now();
  logProgress('waiting until all disks are clean');
  const deletion = async (): Promise<Deletion> =>
    (await (await fetch(`${client.url}/api/v1/deletions/1`)).json()) as Deletion;
  await eventually(
    'all are clean',
    async () => (await deletion()).nodes.every(({ state }) => state === 'clean'),
    patience,
  );
  const cleanMs = Date.now();
  isOver = true;
  const seen = await watching;
  for (const each of clients) await check(each, own, others);
  const since = (ms: number): number => (ms - beganMs) / 1_000;
  const seconds = { found: since((await deletion()).atMs), hidden: since(hiddenMs), clean: since(cleanMs) };
  const elections = (await quorate.getLeader()).term - term;
  for (const each of clients) each.close();
  await quorate.cluster.stop();
  return { traces, seconds, elections, ...seen };
}

/** Traces of one span each. Resolves with two ids from each export. */
async function store(client: QuorateClient, traces: number): Promise<Record<'own' | 'others', string[]>> {
  const random = new SeededRandom(40);
  const [own, others]: [string[], string[]] = [[], []];
  const resource = messageField(1, [attribute(1, 'service.name', 'shop')]);
  for (let sent = 0; sent < 2 * traces; sent += tracesPerExport) {
    const ids = Array.from({ length: Math.min(tracesPerExport, 2 * traces - sent) }, () => random.bytes(16));
    const nowNs = BigInt(Date.now()) * nsPerMs;
    const spans = ids.map((id, at) =>
      messageField(2, [
        ...[bytesField(1, id), bytesField(2, random.bytes(8)), bytesField(5, 'checkout')],
        ...[fixed64Field(7, nowNs - BigInt(1_000_000 + at)), fixed64Field(8, nowNs)],
        attribute(9, 'user.id', at % 2 === 0 ? '4711' : `u${random.below(10_000)}`),
      ]),
    );
    const body = messageField(1, [resource, messageField(2, spans)]);
    await eventually('an acknowledgement', async () => (await client.export(body)).outcome === 'ok');
    own.push(ids[0]?.toString('hex') ?? '');
    others.push(ids[1]?.toString('hex') ?? '');
  }
  return { own, others };
}

async function watch(
  { servers }: QuorateUnderTest,
  client: QuorateClient,
  isOver: () => boolean,
): Promise<Pick<DeletionResult, 'meanwhile' | 'memoryMiB'>> {
  const random = new SeededRandom(41);
  const known = smallExport(random, { spans: 1 });
  await client.export(known.body);
  let memory = 0;
  const probe = async (what: string, pauseMs: number, isWell: () => Promise<boolean>): Promise<Probe> => {
    const times: number[] = [];
    let failed = 0;
    while (!isOver()) {
      const beganMs = performance.now();
      if (!(await isWell().catch(() => false))) failed += 1;
      times.push(performance.now() - beganMs);
      memory = Math.max(memory, ...servers.map(({ pid }) => readMemoryMiB(pid)));
      await sleep(pauseMs);
    }
    return { what, ms: summarizeLatency(times), failed };
  };
  const services = async (): Promise<boolean> => {
    const answer = await fetch(`${client.url}/api/v1/services`);
    return (await answer.text()).includes('"shop"');
  };
  const meanwhile = await Promise.all([
    probe('export', 100, async () => (await client.export(smallExport(random, { spans: 1 }).body)).outcome === 'ok'),
    probe('lookup', 100, async () => (await client.spanIds(known.traceId)).length === 1),
    probe('statistics of all spans', 5_000, services),
  ]);
  return { meanwhile, memoryMiB: memory };
}

async function check(client: QuorateClient, own: readonly string[], others: readonly string[]): Promise<void> {
  const { answer } = await client.admin('POST', '/api/v1/deletions/found', { where: person });
  if ((answer as DeletableTraces).traces !== 0) throw new Error(`${client.id} still finds ${JSON.stringify(answer)}`);
  for (const id of own) if ((await client.spanIds(id)).length > 0) throw new Error(`${client.id} shows trace ${id}`);
  for (const id of others) if ((await client.spanIds(id)).length !== 1) throw new Error(`${client.id} lacks ${id}`);
}

export function renderDeletion({ traces, seconds, meanwhile, elections, ...result }: DeletionResult): string[] {
  const rows = meanwhile.map(({ what, ms, failed }) => [
    what,
    ...[ms.p50, ms.p99, ms.max].map((one) => formatFigure(one)),
    `${failed} of ${ms.count}`,
  ]);
  return [
    `${traces.toLocaleString('en')} traces of one person, among as many of others: found after ${formatFigure(seconds.found)} s, ` +
      `hidden after ${formatFigure(seconds.hidden)} s, gone from all disks after ${formatFigure(seconds.clean)} s.`,
    `${elections} elections; a node took at most ${formatFigure(result.memoryMiB)} MiB. Meanwhile, ms:`,
    ...formatTable(['', 'p50', 'p99', 'max', 'failed'], rows),
  ];
}
