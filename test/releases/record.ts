/**
 * Records the data fixtures of a release: one node with a backup, an archive and a proof, and a cluster that crashed.
 *
 *   node test/releases/record.ts PROGRAM VERSION
 */
import { ok } from 'node:assert/strict';
import { mkdirSync, writeFileSync } from 'node:fs';
import { dirname, join, resolve } from 'node:path';
import { setTimeout as delay } from 'node:timers/promises';
import { createBucketEnvironment, MockBucket } from '../object-store/mock-bucket.ts';
import { deriveTraceId } from '../support/json-spans.ts';
import { fetchMetric } from '../support/metrics.ts';
import { fetchPackingStatus, waitUntilPacked } from '../support/node-packing.ts';
import { OtlpWorkload } from '../support/otlp-workload.ts';
import { eventually } from '../support/quorate-client.ts';
import { testHashKey } from '../support/secrets.ts';
import { fixtureStartMs } from './fixture.ts';
import { createTraceExport, Recording } from './recording.ts';

/** More than the 1,024 series that a block tracks by name. */
const wideNameCount = 1_100;

/** Sends traces and lets them expire, so that only the archive has them. */
async function recordArchivedTraces(recording: Recording): Promise<void> {
  const { url, directory } = recording;
  await recording.sendLog('archived');
  await recording.send(createTraceExport('archived', [{ name: 'other tenant' }]), ['archived'], 'production');
  const sentMs = Date.now();
  await recording.sendTraces('archived', 'held', 'proven', 'purged-from-archive', 'doomed-in-archive');
  await recording.waitUntilArchived(sentMs);
  await recording.hold('held');
  writeFileSync(join(directory, 'checkpoint'), await recording.run(['checkpoint', '--url', url]));
  const proof = await recording.run(['trace', 'prove', deriveTraceId('proven'), '--tenant', 'default', '--url', url]);
  writeFileSync(join(directory, 'proof'), proof);
  await recording.run(['proof', 'verify', 'proof', '--checkpoint', 'checkpoint']);
  await recording.delete('purged-from-archive');
  await recording.expireAll();
}

const hasRunIndex = async ({ url }: Recording): Promise<boolean> =>
  (await fetchMetric(url, 'quorate_run_index_bytes')) > 0;

async function pack(recording: Recording): Promise<void> {
  // A shutdown flushes the index, which lets the next start pack the entries.
  await delay(1_000);
  await recording.start({ QUORATE_PACK_AFTER: '1s' });
  await waitUntilPacked(recording.nodes[0]);
}

/** Sends realistic spans, unusual blocks, redacted values, log records and the data of a second tenant. */
async function recordPackedTraces(recording: Recording): Promise<void> {
  const workload = new OtlpWorkload({ seed: 130, batches: 2, spansPerBatch: 128, startMs: fixtureStartMs + 60_000 });
  for (const index of [0, 1]) await recording.send(workload.body(index));
  await recording.sendTraces('packed', 'purged-from-pack', 'doomed-in-pack');
  await recording.send(createTraceExport('large', [{ values: { text: 'abcdefg '.repeat(90_000) } }]), ['large']);
  for (const spanId of [1, 2, 3]) await recording.send(createTraceExport('split', [{}], spanId), ['split']);
  const secrets = { password: 'secret-password', 'patient.id': 'secret-patient' };
  await recording.send(createTraceExport('redacted', [{ values: secrets }]), ['redacted']);
  await recording.acceptRedaction('redacted', Object.values(secrets));
  for (const label of ['packed', 'purged-from-pack', 'logs-only']) await recording.sendLog(label);
  // Both tenants use the same trace ID.
  await recording.send(createTraceExport('packed', [{ values: { merger: 1 } }]), ['packed'], 'production');
  await recording.sendLog('packed', 'production');
  await pack(recording);
  await recording.delete('purged-from-pack');
  await recording.waitUntilPurged();
  await pack(recording);

  // The oldest pack of a trimmed log gets no run index. An idle node builds one for the next.
  const laterWorkload = new OtlpWorkload({ seed: 131, batches: 1, spansPerBatch: 768, startMs: fixtureStartMs });
  await recording.send(laterWorkload.body(0));
  await pack(recording);
  await eventually('a run index', () => hasRunIndex(recording), { intervalMs: 500 });
}

async function recordUnpackedTraces(recording: Recording): Promise<void> {
  // The padding fills several frames, so the block stores its summary.
  const reports = Array.from({ length: wideNameCount }, (_, index) => ({
    service: 'reports',
    name: `report ${index}`,
    values: { padding: 'x'.repeat(300) },
  }));
  await recording.send(createTraceExport('wide', reports), ['wide']);
  recording.callsByService['reports'] = wideNameCount;
  const sentMs = Date.now();
  await recording.sendTraces('unpacked', 'purged-from-log', 'doomed-in-log');
  await recording.waitUntilArchived(sentMs);
  await recording.delete('purged-from-log');
  await recording.waitUntilPurged();
}

/** Writes a backup to `backup/`, and the objects of one in a bucket to `bucket/`. */
async function recordBackups(recording: Recording): Promise<void> {
  await recording.run(['backup', '--url', recording.url, '--to', 'backup']);
  const bucket = new MockBucket();
  await bucket.listen(recording.directory);
  const environment = createBucketEnvironment(`http://127.0.0.1:${bucket.port}`);
  await recording.run(['backup', '--url', recording.url, '--to', 's3://traces/backup'], environment);
  bucket.close();
  for (const { key } of bucket.versions) {
    const bytes = bucket.get(key);
    if (bytes === null) continue;
    const path = join(recording.directory, 'bucket', key.slice('backup/'.length));
    mkdirSync(dirname(path), { recursive: true });
    writeFileSync(path, bytes);
  }
}

async function recordNode(program: string, name: string): Promise<void> {
  await using recording = await Recording.prepare(program, 1, {
    QUORATE_ARCHIVE: 'archive',
    QUORATE_ARCHIVE_EVERY: '1s',
    QUORATE_ARCHIVE_PROOFS: 'true',
    QUORATE_PACK_AFTER: 'off',
    QUORATE_REDACT: 'password',
    QUORATE_REDACT_HASH: 'patient.id',
    QUORATE_REDACT_KEY_FILE: 'hash-key',
    QUORATE_TENANT_HEADER: 'true',
  });
  writeFileSync(join(recording.directory, 'hash-key'), testHashKey);
  await recording.start();
  // A file that begins before the cluster has raised its format level has no proofs.
  await delay(3_000);
  await recordArchivedTraces(recording);
  await recording.start();
  await recordPackedTraces(recording);
  await recording.start();
  await recordUnpackedTraces(recording);
  await recordBackups(recording);
  const sentMs = Date.now();
  await recording.sendTraces('after-backup');
  await recording.waitUntilArchived(sentMs);
  // The release publishes its list of files in the background.
  await delay(3_000);
  for (const label of ['packed', 'unpacked', 'split'])
    recording.searches[`user.name=keyword-${label}`] = [deriveTraceId(label)];
  recording.searches['service:reports'] = [deriveTraceId('wide')];
  const { packCount } = await fetchPackingStatus(recording.nodes[0]);
  ok(packCount > 0, 'the node has no packs');
  ok(await hasRunIndex(recording), 'the node has no run index');
  await recording.confirm();
  await recording.save(name);
}

/**
 * Kills the nodes one after another, so that n3 has the shortest log. n1 keeps spans in its local log that it has
 * acknowledged in `ap` mode, without a majority.
 */
async function recordCluster(program: string, name: string): Promise<void> {
  await using recording = await Recording.prepare(program, 3, {
    QUORATE_TENANT_HEADER: 'true',
  });
  const [n1, n2, n3] = recording.nodes;
  ok(n2 !== undefined && n3 !== undefined);
  await recording.start();
  await delay(3_000);
  await recording.sendTraces('on-all-nodes');
  await n3.kill();
  await recording.sendTraces('on-two-nodes');
  await recording.post('/api/v1/cluster/mode', 'application/json', JSON.stringify({ mode: 'ap' }));
  await eventually('ap mode', async () => (await recording.fetchStatus()).mode === 'ap');
  await n2.kill();
  await eventually('the loss of the leader', async () => (await recording.fetchStatus()).leader == null);
  await recording.sendTraces('unreplicated');
  await recording.sendLog('unreplicated');
  await recording.send(createTraceExport('unreplicated', [{ name: 'other tenant' }]), ['unreplicated'], 'production');
  const { members } = await recording.fetchStatus();
  ok(members.some(({ id, uncopied }) => id === n1.id && uncopied !== null && uncopied.spans > 0));
  await recording.confirm();
  await n1.kill();
  await recording.save(name);
}

const [program, version] = process.argv.slice(2);
if (program === undefined || version === undefined) throw new Error('usage: record.ts PROGRAM VERSION');
await recordNode(resolve(program), version);
await recordCluster(resolve(program), `${version}-ap-cluster`);
