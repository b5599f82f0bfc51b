/**
 * An unrelated file fills the leader's disk under load (rules A5 and G3 in docs/protocol.md). That node stops
 * acknowledging while the others continue, and reads work everywhere. Once the file is removed, the node accepts writes
 * again automatically. Requires permission to mount a tmpfs.
 */
import { execFileSync } from 'node:child_process';
import { existsSync, mkdirSync, mkdtempSync, rmSync, statfsSync, statSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { setTimeout as delay } from 'node:timers/promises';
import { expect, onTestFinished, test } from 'vitest';
import { LocalCluster } from '../../src/cli/dev/local-cluster.ts';
import type { LocalNode } from '../../src/cli/dev/local-node.ts';
import { HttpClient } from '../support/http.ts';
import { createSmallExport } from '../support/otlp-workload.ts';
import { waitForLeader, eventually, QuorateClient } from '../support/quorate-client.ts';
import { SeededRandom } from '../support/seeded-random.ts';
import { TrafficGenerator } from '../support/traffic.ts';

const MiB = 2 ** 20;
/**
 * On a disk of this size, a node rejects exports below 32 MiB of free space, and keeps the last 16 MiB in reserve. Its
 * ballast, a file that it deletes to make room when the disk is full, takes 16 MiB.
 */
const diskMiB = 256;
const ballastBytes = 16 * MiB;
const victim = 'n1';
const others = ['n2', 'n3'];

/** Three nodes, the first on its own small disk. Nodes that exit are restarted, as by a supervisor. */
class Fixture {
  readonly directory = mkdtempSync(join(tmpdir(), 'quorate-full-disk-'));
  /** The exit status of every unexpected exit. */
  readonly exits: string[] = [];
  readonly lines: string[] = [];
  readonly #disk = join(this.directory, victim);
  #cluster: LocalCluster | null = null;
  #clients: QuorateClient[] = [];
  #mounted = false;
  #stopped = false;

  async start(): Promise<void> {
    mkdirSync(this.#disk);
    execFileSync('mount', ['-t', 'tmpfs', '-o', `size=${diskMiB}m`, 'tmpfs', this.#disk]);
    this.#mounted = true;
    const onUnexpectedExit = (node: LocalNode, exitStatus: string): void => {
      this.exits.push(`${node.id}: ${exitStatus}`);
      setTimeout(() => !this.#stopped && node.process === null && node.spawn(), 200);
    };
    const onLine = (id: string, line: string): unknown => id === victim && this.lines.push(line);
    this.#cluster = await LocalCluster.prepare({ data: this.directory, onUnexpectedExit, onLine });
    this.#clients = this.#cluster.nodes.map(({ id, http }) => new QuorateClient({ id, url: http }));
    await this.#cluster.startAll();
    await eventually('the ballast', async () => this.ballastBytes === ballastBytes);
  }

  get ids(): readonly string[] {
    return [victim, ...others];
  }

  get clients(): readonly QuorateClient[] {
    return this.#clients;
  }

  client(id: string): QuorateClient {
    const match = this.#clients.find((client) => client.id === id);
    if (match === undefined) throw new Error(`there is no node ${id}`);
    return match;
  }

  get victim(): LocalNode {
    if (this.#cluster === null) throw new Error('the cluster has not been started');
    return this.#cluster.node(victim);
  }

  get ballastBytes(): number {
    const path = join(this.victim.data, 'ballast');
    // Count allocated bytes, so that a sparse file does not pass.
    return existsSync(path) ? Math.min(statSync(path).size, statSync(path).blocks * 512) : 0;
  }

  async makeLeader(): Promise<void> {
    await eventually(`${victim} to lead`, async () => {
      await this.client('n2').sendAdminRequest('POST', '/api/v1/cluster/leader', { to: victim });
      return (await waitForLeader(this.#clients)).id === victim;
    });
  }

  /**
   * Fills the disk completely until a failed write makes the victim exit. The node polls its free space and stops
   * writing once it detects a full disk. If that happens first, the filler is removed and recreated during later
   * writes.
   */
  async fillUntilExit(): Promise<void> {
    await eventually(`${victim} to run out of disk space during a write`, async () => {
      const exited = this.victim.exited.then(() => true);
      this.fillDisk(0);
      const write = async (): Promise<void> => {
        while ((await this.exportThroughVictim())?.status === 200);
      };
      const rejected = Promise.all(Array.from({ length: 8 }, write)).then(async () => delay(1_000, false));
      if (await Promise.race([exited, rejected])) return true;
      this.removeFillerFiles();
      await eventually(
        'the victim to accept exports again',
        async () => (await this.exportThroughVictim())?.status === 200,
      );
      return false;
    });
  }

  /**
   * Allocates a filler file that leaves `freeBytes` free. It is allocated in one step, so the node never sees it grow.
   */
  fillDisk(freeBytes: number): void {
    const { bavail, bsize } = statfsSync(this.#disk);
    const path = join(this.#disk, `foreign-${Date.now()}`);
    // The node writes concurrently, so retry with a smaller size if the space is no longer available.
    for (let bytes = bavail * bsize - freeBytes; bytes > 0; bytes -= 64 * 1024) {
      try {
        execFileSync('fallocate', ['-l', `${bytes}`, path], { stdio: 'ignore' });
        return;
      } catch {
        rmSync(path, { force: true });
      }
    }
  }

  removeFillerFiles(): void {
    execFileSync('find', [this.#disk, '-maxdepth', '1', '-name', 'foreign-*', '-delete']);
  }

  /** Exports a span through the victim. Returns null if there is no response. */
  async exportThroughVictim(): Promise<{ status: number; retryAfter: string | undefined; text: string } | null> {
    const http = new HttpClient(this.victim.http);
    const { body } = createSmallExport(new SeededRandom(Date.now()), { spans: 1 });
    const headers = { 'content-type': 'application/x-protobuf' };
    try {
      const response = await http.send({ method: 'POST', path: '/v1/traces', headers, body, timeoutMs: 8_000 });
      const retryAfter = response.headers['retry-after'];
      return { status: response.status, retryAfter, text: response.body.toString('latin1') };
    } catch {
      return null;
    } finally {
      http.close();
    }
  }

  async stop(): Promise<void> {
    this.#stopped = true;
    try {
      for (const client of this.#clients) client.close();
      await this.#cluster?.stop();
    } finally {
      if (this.#mounted) execFileSync('umount', [this.#disk]);
      rmSync(this.directory, { recursive: true, force: true });
    }
  }
}

async function startFixture(): Promise<Fixture> {
  const fixture = new Fixture();
  onTestFinished(async () => fixture.stop());
  await fixture.start();
  return fixture;
}

/** Asserts that the victim rejects exports with a message about free disk space. */
async function expectExportsRejected(fixture: Fixture): Promise<void> {
  const response = await eventually('a rejection because of low disk space', async () => {
    const attempt = await fixture.exportThroughVictim();
    return attempt?.text.includes('low on disk space') === true && attempt;
  });
  expect(response).toMatchObject({ status: 503, retryAfter: undefined });
  expect(response.text).toMatch(/low on disk space \(\S+ MiB free, \S+%\) and rejects exports below \S+ MiB/);
}

test('with little free space, the leader steps down, rejects exports and serves reads until space is freed', async () => {
  const fixture = await startFixture();
  const traffic = new TrafficGenerator(fixture, 1);
  traffic.start();
  await fixture.makeLeader();
  await traffic.waitForAcks(50);
  fixture.fillDisk(24 * MiB);
  await expectExportsRejected(fixture);
  const otherClients = others.map((id) => fixture.client(id));
  expect(others).toContain((await eventually('another leader', async () => waitForLeader(otherClients))).id);
  await traffic.waitForAcks(100, others);

  const { body, traceId, spanIds } = createSmallExport(new SeededRandom(7), { spans: 3 });
  expect((await fixture.client('n2').export(body)).outcome).toBe('ok');
  expect((await fixture.client(victim).fetchSpanIds(traceId)).toSorted()).toEqual(spanIds.toSorted());
  await expectExportsRejected(fixture);

  fixture.removeFillerFiles();
  await traffic.waitForAcks(50, [victim]);
  await fixture.makeLeader();
  await traffic.waitForAcks(100);
  await traffic.finish();
  expect(fixture.exits).toEqual([]);
}, 300_000);

test('a disk that fills completely twice causes no crash loop or data loss, and the node recovers when space is freed', async () => {
  const fixture = await startFixture();
  const traffic = new TrafficGenerator(fixture, 2);
  traffic.start();
  await fixture.makeLeader();
  await traffic.waitForAcks(50);
  const { body, traceId, spanIds } = createSmallExport(new SeededRandom(8), { spans: 3 });
  expect((await fixture.client(victim).export(body)).outcome).toBe('ok');
  // The commit index reaches the disk with a later write. A node that restarts on a full disk drops the leader's
  // appends, so its stale reads end at the commit index that it had stored.
  await traffic.waitForAcks(50, [victim]);
  await fixture.fillUntilExit();
  await traffic.waitForAcks(100, others);
  await expectExportsRejected(fixture);
  // The node exited, was restarted, and deleted its ballast to open its data.
  const exitCount = fixture.exits.length;
  expect(exitCount).toBeGreaterThan(0);
  expect(fixture.lines.join('\n')).toMatch(/failed to write .*: the disk is full/);
  expect(fixture.lines.join('\n')).toContain('ballast file to make room');
  await traffic.waitForAcks(200, others);
  expect(fixture.exits).toHaveLength(exitCount);
  for (const exitStatus of fixture.exits) expect(exitStatus).toBe('n1: exit code 1');
  // The node still serves its data from the space that the ballast freed.
  expect((await fixture.client(victim).fetchSpanIds(traceId, 'stale')).toSorted()).toEqual(spanIds.toSorted());

  // Fill that space too and kill the process, so that the node cannot reopen its data.
  fixture.fillDisk(0);
  await fixture.victim.kill('SIGKILL');
  if (fixture.ballastBytes > 0) rmSync(join(fixture.victim.data, 'ballast'));
  fixture.fillDisk(0);
  fixture.victim.spawn();
  await fixture.victim.waitForLine('waiting for free space before starting');
  await traffic.waitForAcks(200, others);
  await delay(3_000);
  expect(fixture.exits).toHaveLength(exitCount);
  expect(fixture.victim.process).not.toBeNull();

  fixture.removeFillerFiles();
  await fixture.victim.waitUntilReady();
  await traffic.waitForAcks(50, [victim]);
  await traffic.finish();
  expect(fixture.exits).toHaveLength(exitCount);
  await eventually('the ballast again', async () => fixture.ballastBytes === ballastBytes);
}, 300_000);

test('a node that is waiting for disk space stops cleanly on request', async () => {
  const fixture = await startFixture();
  await fixture.victim.stop();
  rmSync(join(fixture.victim.data, 'ballast'));
  fixture.fillDisk(0);
  fixture.victim.spawn();
  await fixture.victim.waitForLine('waiting for free space before starting');
  expect(await fixture.victim.stop()).toBe('exit code 0');
}, 300_000);
