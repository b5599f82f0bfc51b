/** A restored cluster keeps its holds and deletions, and takes over the archive (docs/backup.md). */
import { globSync, readFileSync, rmSync } from 'node:fs';
import { join } from 'node:path';
import { expect, test } from 'vitest';
import type { LocalNode } from '../../src/cli/dev/local-node.ts';
import type { OwnershipStatus } from '../../src/archive/archive.ts';
import type { ArchiveStatus } from '../../src/archive/archive-status.ts';
import { openObjectStore } from '../../src/archive/process/store-ownership.ts';
import { readPublishedState } from '../../src/archive/process/published-state.ts';
import { sha256Hex } from '../../src/platform/digest.ts';
import { runCli } from '../cli/run-quorate.ts';
import type { TestCluster } from '../support/cluster.ts';
import { startTestCluster, createTestDirectory, useProductionDeadlines } from '../support/fixtures.ts';
import { sendLogs } from '../support/json-logs.ts';
import { deriveTraceId } from '../support/json-spans.ts';
import { eventually, type QuorateClient } from '../support/quorate-client.ts';
import { findStoredKeywords } from '../support/stored-bytes.ts';
import { trimLog } from '../support/trim-log.ts';
import { createKeywordExport } from '../support/keyword-export.ts';

useProductionDeadlines();

const toTraceId = (trace: number): string => deriveTraceId(String(trace));
const toMarker = (trace: number): string => `Ada-Lovelace-${trace}`;
const polling = { intervalMs: 200 };

async function quorate(...args: readonly string[]): Promise<string> {
  const { code, stdout, stderr } = await runCli(args);
  expect(`${code} ${stderr}`).toBe('0 ');
  return stdout;
}

/** The checksum of every file in the location, by path. */
const snapshot = (location: string): Record<string, string> =>
  Object.fromEntries(
    globSync(['*.json', '{spans,logs,filters}/*/*/*', '{state,fences}/*'], { cwd: location }).map((path) => [
      path,
      sha256Hex(readFileSync(join(location, path))),
    ]),
  );

/** The first node of a cluster that archives to `location`. */
class ArchivingNode {
  readonly node: LocalNode;
  readonly client: QuorateClient;

  constructor(cluster: TestCluster) {
    this.node = cluster.node('n1');
    this.client = cluster.client('n1');
  }

  static async start(location: string): Promise<ArchivingNode> {
    const settings = { QUORATE_ARCHIVE: location, QUORATE_ARCHIVE_EVERY: '1s', QUORATE_ARCHIVE_PROOFS: 'true' };
    return new ArchivingNode(await startTestCluster({ nodes: 1, settings }));
  }

  /** Starts a cluster from the backup, and returns it with the output of `quorate restore`. */
  static async restore(location: string, ...flags: readonly string[]): Promise<readonly [ArchivingNode, string]> {
    const restored = await ArchivingNode.start(location);
    await restored.node.stop();
    rmSync(restored.node.data, { recursive: true });
    const output = await quorate('restore', '--data', restored.node.data, ...flags);
    await restored.node.start();
    return [restored, output];
  }

  run(...args: readonly string[]): Promise<string> {
    return quorate(...args, '--url', this.client.url);
  }

  async get<Body>(path: string): Promise<Body> {
    return (await (await fetch(this.client.url + path)).json()) as Body;
  }

  async status(): Promise<ArchiveStatus & OwnershipStatus> {
    return (await this.get<{ archive: ArchiveStatus & OwnershipStatus }>('/api/v1/cluster')).archive;
  }

  async listHeldTraces(): Promise<readonly string[]> {
    const { holds } = await this.get<{ holds: readonly { traceId: string }[] }>('/api/v1/cluster/holds');
    return holds.map(({ traceId }) => traceId).toSorted();
  }

  async send(...traces: readonly number[]): Promise<void> {
    const body = Buffer.concat(traces.map((trace) => createKeywordExport(toTraceId(trace), toMarker(trace))));
    await eventually('an acknowledgement', async () => (await this.client.export(body)).outcome === 'ok');
  }

  /** Sends one log record for each trace. */
  async sendRecords(...traces: readonly number[]): Promise<void> {
    const records = traces.map((trace) => ({
      trace: String(trace),
      span: 'work',
      eventName: 'prompt',
      body: toMarker(trace),
    }));
    expect(await sendLogs(this.client.url, records)).toEqual({});
  }

  /** Sends the traces, and waits until they are in one archive file. */
  async archive(...traces: readonly number[]): Promise<void> {
    const sentMs = Date.now();
    await this.send(...traces);
    const isArchived = async (): Promise<boolean> => ((await this.status()).archivedToMs ?? 0) >= sentMs;
    await eventually('the traces are archived', isArchived, polling);
  }

  /** Drops all archived entries from the log, as retention would after a minute. */
  async trim(): Promise<void> {
    const { archivedTo } = await this.status();
    await this.node.stop();
    await trimLog(this.node.data, archivedTo);
    await this.node.start();
  }

  /**
   * Waits until the cluster has published its state in the archive. It publishes the file list last, after the holds
   * and the deletions.
   */
  async waitUntilPublished(location: string): Promise<void> {
    const countRecords = async (): Promise<number> => {
      const { publishedStates } = await readPublishedState(openObjectStore(location), '');
      return publishedStates.flatMap((state) => (state.kind === 'files' ? state.files : [])).length;
    };
    await expect.poll(() => countRecords().catch(() => null)).toBe((await this.status()).files);
  }

  async hold(trace: number): Promise<void> {
    const body = { traceId: toTraceId(trace), ticket: 'case 12' };
    await eventually(
      'a hold',
      async () => (await this.client.sendAdminRequest('POST', '/api/v1/cluster/holds', body)).status === 200,
    );
  }

  delete(trace: number): Promise<{ readonly status: number }> {
    return this.client.sendAdminRequest('POST', '/api/v1/deletions', { traceId: toTraceId(trace) });
  }

  async filterReadable(...traces: readonly number[]): Promise<readonly number[]> {
    const readableTraces: number[] = [];
    for (const trace of traces)
      if ((await this.client.lookUp(toTraceId(trace))).spanIds.length > 0) readableTraces.push(trace);
    return readableTraces;
  }

  async filterWithRecords(...traces: readonly number[]): Promise<readonly number[]> {
    const logs = await Promise.all(traces.map((trace) => this.get(`/api/v1/traces/${toTraceId(trace)}/logs`)));
    return traces.filter((trace, index) => JSON.stringify(logs[index]).includes(toMarker(trace)));
  }
}

async function waitUntilPurged(location: string, trace: number): Promise<void> {
  // A file can vanish while it is being read.
  const find = (): Promise<unknown> => findStoredKeywords(location, [toMarker(trace)]).catch(() => null);
  await expect.poll(find, { interval: 200 }).toEqual([]);
}

test('a restored cluster only reads the archive until it takes over from a cluster that still runs', async () => {
  const directory = createTestDirectory('take-over');
  const [location, backup] = [join(directory, 'archive'), join(directory, 'backup')];
  const previous = await ArchivingNode.start(location);
  await previous.send(1);
  await previous.hold(1);
  await previous.sendRecords(1, 2, 3);
  await previous.archive(2, 3);
  // The entries that record the first file and the hold have expired by the time of the first backup.
  await previous.archive(4);
  await previous.trim();
  await previous.run('backup', '--to', backup);
  await quorate('backup', 'verify', backup);

  // Trace 0 has no spans.
  await previous.sendRecords(0, 5, 6);
  await previous.archive(5, 6);
  await previous.hold(5);
  await previous.delete(2);
  await waitUntilPurged(location, 2);
  await previous.archive(7);
  await previous.waitUntilPublished(location);
  const before = snapshot(location);

  const [restored, output] = await ArchivingNode.restore(location, '--from', backup);
  expect(output).toContain('1 legal hold');
  expect(await restored.listHeldTraces()).toEqual([toTraceId(1)]);
  // The file of trace 3 was rewritten after the backup, so that lookup fails instead of finding nothing.
  const lookUp = async (trace: number): Promise<number> =>
    (await fetch(`${restored.client.url}/api/v1/traces/${toTraceId(trace)}`)).status;
  expect([await lookUp(4), await lookUp(3)]).toEqual([200, 503]);
  // Trace 7 is only in a file that is newer than the backup.
  expect(await lookUp(7)).toBe(503);
  expect(await restored.delete(1)).toMatchObject({ status: 409 });
  await restored.delete(4);
  const isOverdue = async (): Promise<boolean> => {
    await restored.send(8);
    return (await restored.status()).lagMs > 2_000;
  };
  await eventually('a file is overdue', isOverdue, polling);
  expect(await restored.run('archive')).toContain('quorate archive take-over');
  const plan = await restored.run('archive', 'take-over');
  expect(plan).toContain(toTraceId(5));
  expect(plan).toContain('1 trace that the previous cluster deleted');
  expect(snapshot(location)).toEqual(before);

  await restored.run('archive', 'take-over', '--yes');
  expect(await restored.listHeldTraces()).toEqual([toTraceId(1), toTraceId(5)].toSorted());
  expect(await restored.filterReadable(1, 2, 3, 4, 5, 6, 7, 8)).toEqual([1, 3, 5, 6, 7, 8]);
  expect(await restored.filterWithRecords(0, 1, 2, 3, 5, 6)).toEqual([0, 1, 3, 5, 6]);
  expect(await findStoredKeywords(location, [toMarker(0)])).toHaveLength(1);
  for (const trace of [0, 6]) await restored.delete(trace);
  for (const trace of [0, 4, 6]) await waitUntilPurged(location, trace);
  await restored.archive(9);
  expect(await restored.filterWithRecords(0, 1, 3, 5, 6)).toEqual([1, 3, 5]);
  expect(await restored.filterReadable(1, 3, 5, 7, 8, 9)).toEqual([1, 3, 5, 7, 8, 9]);
  await restored.run('trace', 'prove', toTraceId(7));
  await restored.node.stop();

  // The previous cluster stays fenced even if the archive's ownership file is lost.
  rmSync(join(location, 'quorate-archive.json'));
  const after = snapshot(location);
  await previous.delete(7);
  await previous.send(9);
  const isFenced = async (): Promise<boolean> =>
    (await previous.run('deletions', '2')).includes('has taken over') && (await previous.status()).lagMs > 2_000;
  await eventually('the previous cluster reports the fence', isFenced, polling);
  expect(snapshot(location)).toEqual(after);

  await restored.node.start();
  await restored.archive(9);
  expect(Object.keys(snapshot(location))).toContain('quorate-archive.json');
});
