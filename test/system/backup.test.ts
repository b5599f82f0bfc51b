/**
 * After all three disks are lost under load, a backup taken from running nodes restores every span that it covers
 * (docs/backup.md).
 */
import { cpSync, existsSync, readdirSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { expect, test } from 'vitest';
import { runCli } from '../cli/run-quorate.ts';
import { startTestCluster, useProductionDeadlines } from '../support/fixtures.ts';
import { createSmallExport } from '../support/otlp-workload.ts';
import { eventually, type QuorateClient } from '../support/quorate-client.ts';
import { SeededRandom } from '../support/seeded-random.ts';

useProductionDeadlines();

interface SentSpan {
  readonly traceId: string;
  readonly spanId: string;
  /** Wall-clock time of the acknowledgement, or Infinity if there was none. */
  ackedMs: number;
}

/** Writes continuously through every node, and records when each span was acknowledged. */
class Writers {
  readonly sent: SentSpan[] = [];
  #stopped = false;
  readonly #running: Promise<void>[];

  constructor(clients: readonly QuorateClient[]) {
    this.#running = clients.map(async (client, n) => this.#write(client, new SeededRandom(n)));
  }

  get acked(): number {
    return this.sent.filter(({ ackedMs }) => ackedMs < Infinity).length;
  }

  async waitForAcks(count: number): Promise<void> {
    const target = this.acked + count;
    await eventually(`${count} more acks`, async () => this.acked >= target);
  }

  async stop(): Promise<void> {
    this.#stopped = true;
    await Promise.all(this.#running);
  }

  async #write(client: QuorateClient, random: SeededRandom): Promise<void> {
    for (let traceId = '', count = 0; !this.#stopped; count += 1) {
      if (count % 50 === 0) traceId = random.bytes(16).toString('hex');
      const { body, spanIds } = createSmallExport(random, { spans: 1, traceId, noiseBytes: 2_000 });
      const sent: SentSpan = { traceId, spanId: spanIds[0] ?? '', ackedMs: Infinity };
      this.sent.push(sent);
      if ((await client.export(body)).outcome === 'ok') sent.ackedMs = Date.now();
    }
  }
}

async function fetchSpanIds(client: QuorateClient, sent: readonly SentSpan[]): Promise<Set<string>> {
  const storedSpanIds = new Set<string>();
  for (const traceId of new Set(sent.map((span) => span.traceId)))
    for (const spanId of await client.fetchSpanIds(traceId)) storedSpanIds.add(spanId);
  return storedSpanIds;
}

test('restores a backup taken under load after all disks are lost', async () => {
  const cluster = await startTestCluster();
  const backup = join(cluster.directory, 'backup');
  const backUp = async (id: string) => runCli(['backup', '--url', cluster.client(id).url, '--to', backup]);
  const writers = new Writers(cluster.clients);

  for (const id of cluster.ids) {
    await writers.waitForAcks(100);
    expect(await backUp(id)).toMatchObject({
      code: 0,
      stderr: '',
      stdout: expect.stringContaining('Added and verified'),
    });
  }
  await writers.waitForAcks(100);
  await Promise.all(cluster.nodes.map(async (node) => node.kill('SIGKILL')));
  await writers.stop();
  for (const { data } of cluster.nodes) rmSync(data, { recursive: true });

  const files = readdirSync(backup).filter((name) => name.endsWith('.log'));
  expect(files).toHaveLength(3);
  const { stdout } = await runCli(['backup', 'verify', backup]);
  const [, cutoff = ''] =
    /^The backup is intact: entries 1 to \d+, last written at ([^,]+), 3 files, /.exec(stdout) ?? [];

  // A flipped bit is reported with its file and entry, and prevents the restore.
  const corruptBackup = join(cluster.directory, 'broken');
  cpSync(backup, corruptBackup, { recursive: true });
  const name = files.toSorted().at(-1) ?? '';
  const bytes = readFileSync(join(corruptBackup, name));
  const middle = bytes.length >> 1;
  bytes.writeUInt8(bytes.readUInt8(middle) ^ 4, middle);
  writeFileSync(join(corruptBackup, name), bytes);
  const [n1] = cluster.nodes;
  if (n1 === undefined) throw new Error('the cluster has no nodes');
  const corruptionMessage = new RegExp(`^entry \\d+ of ${name} is corrupt: `, 'm');
  expect(await runCli(['backup', 'verify', corruptBackup])).toMatchObject({
    code: 1,
    stdout: expect.stringMatching(corruptionMessage),
  });
  expect(await runCli(['restore', '--from', corruptBackup, '--data', n1.data])).toMatchObject({
    code: 1,
    stderr: expect.stringMatching(corruptionMessage),
  });
  expect(existsSync(n1.data) ? readdirSync(n1.data) : []).toEqual([]);

  const restored = await runCli(['restore', '--from', backup, '--data', n1.data]);
  expect(restored).toMatchObject({ code: 0, stderr: '' });
  expect(restored.stdout).toMatch(/n1 is the only node of the new cluster [0-9a-f]{32}\.1\.[0-9a-f]{16}\. /);
  expect(await runCli(['restore', '--from', backup, '--data', n1.data])).toMatchObject({
    code: 1,
    stderr: expect.stringContaining('is not empty'),
  });
  await n1.start();

  const first = cluster.client('n1');
  const storedSpanIds = await fetchSpanIds(first, writers.sent);
  const expected = writers.sent.filter(({ ackedMs }) => ackedMs < Date.parse(cutoff));
  expect(expected.length).toBeGreaterThan(200);
  expect(expected.filter(({ spanId }) => !storedSpanIds.has(spanId))).toEqual([]);

  // A new node joins with an empty disk, and the same backup continues from the new cluster.
  await cluster.retireNode('n2');
  await cluster.retireNode('n3');
  await cluster.startJoiningNode('n4');
  await eventually('n4 is added', async () => {
    const { status, json } = await first.sendAdminRequest('POST', '/api/v1/cluster/members', { id: 'n4' });
    return status === 200 || JSON.stringify(json).includes('is already a member');
  });
  await cluster.node('n4').waitUntilReady();
  expect(await fetchSpanIds(cluster.client('n4'), writers.sent)).toEqual(storedSpanIds);
  expect(await backUp('n4')).toMatchObject({
    code: 0,
    stderr: '',
    stdout: expect.stringContaining('Added and verified'),
  });
  expect(await runCli(['backup', 'verify', backup])).toMatchObject({ code: 0 });
});

test('on an isolated node, commands that copy cluster state produce their output, but warn and exit with 1', async () => {
  const cluster = await startTestCluster();
  const { id } = await cluster.leader();
  const [backup, deletions] = [join(cluster.directory, 'backup'), join(cluster.directory, 'deletions')];
  const commands = [
    { args: ['backup', '--to', backup], output: 'contains entries' },
    { args: ['deletions', '--export', deletions], output: 'Wrote 0 deleted' },
    { args: ['trace', 'holds'], output: 'No legal holds' },
  ];
  const checkCommands = async (expected: object): Promise<void> => {
    for (const { args, output } of commands)
      expect
        .soft(await runCli([...args, '--url', cluster.client(id).url]), args.join(' '))
        .toMatchObject({ ...expected, stdout: expect.stringContaining(output) });
  };
  await checkCommands({ code: 0, stderr: '' });

  for (const other of cluster.clientsExcept(id)) await cluster.node(other.id).kill('SIGKILL');
  await checkCommands({ code: 1, stderr: expect.stringContaining('could not confirm that it is up to date') });
  expect(await runCli(['backup', 'verify', backup])).toMatchObject({ code: 0 });
});
