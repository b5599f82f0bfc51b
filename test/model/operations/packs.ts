/** Model-based test operations that pack the log and corrupt packs. They do not change the expected data. */
import { readdirSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import type { LocalNode } from '../../../src/cli/dev/local-node.ts';
import { openRealPlatform } from '../../../src/platform/real/platform.ts';
import type { PackingStatus } from '../../../src/replication/maintenance/packer.ts';
import { describePack } from '../../../src/store/packs/pack-format.ts';
import { packStoreName } from '../../../src/store/packs/pack-store.ts';
import { PackedLogStore } from '../../../src/store/packs/packed-log-store.ts';
import { stopForPacking } from '../../support/node-packing.ts';
import { flipBit, readIfExists } from '../archive-files.ts';
import { compareReads, waitForGateway, waitForReplication } from '../checks.ts';
import { check, type Context, formatResponse, waitUntil } from '../context.ts';

interface NodeStatus {
  readonly packing: PackingStatus | null;
  readonly retention: { readonly trimmedTo: number };
}

async function start(context: Context, nodes: readonly LocalNode[]): Promise<void> {
  await context.deployment.launch(nodes);
  await waitForReplication(context);
  await waitForGateway(context);
}

/** Waits until the node has no entries left to pack, and returns its last status. */
async function waitForPacking(context: Context, { id, http }: LocalNode): Promise<NodeStatus> {
  let status: NodeStatus = { packing: null, retention: { trimmedTo: 0 } };
  await waitUntil(context, async () => {
    const response = await context.deployment.request('/api/v1/cluster', { url: http });
    if (response.status !== 200) return `the status of ${id} fails with ${formatResponse(response)}`;
    status = JSON.parse(response.text) as NodeStatus;
    check(status.packing?.state !== 'failed', `packing failed on ${id}: ${status.packing?.error}`);
    return status.packing?.pendingBytes === 0 ? null : `${id} is still packing: ${JSON.stringify(status.packing)}`;
  });
  return status;
}

/** Fails if a running node has stopped packing, or cannot finish. */
export async function checkPacking(context: Context): Promise<void> {
  if (context.configuration.packAfter === 'off') return;
  for (const node of context.deployment.nodes) {
    const { packing } = await waitForPacking(context, node);
    if (packing !== null && packing.packCount > 0) context.cover('a node has packs');
  }
}

/** Restarts a cell, so that its newest spans are packed too. */
export async function packCell(context: Context): Promise<void> {
  const { name, nodes } = context.random.pick(context.deployment.cells);
  context.describe(`cell ${name}`);
  await waitForReplication(context);
  await Promise.all(nodes.map(stopForPacking));
  await start(context, nodes);
  await checkPacking(context);
}

/** Returns the bytes of a random unexpired pack of a stopped node, or null if it has none. */
async function drawPack(context: Context, { data }: LocalNode, trimmedTo: number): Promise<Buffer | null> {
  const store = await PackedLogStore.open(await openRealPlatform({ dataDir: data }));
  try {
    const packs = store.catalog.list(0, Infinity).filter(({ state, first }) => state === 'packed' && first > trimmedTo);
    if (packs.length === 0) return null;
    const pack = context.random.pick(packs);
    context.describe(describePack(pack));
    return Buffer.from(await store.packStore.readRecord(pack));
  } finally {
    await store.close();
  }
}

/** Returns the files of the node's pack store that contain these bytes. */
function findPackFiles({ data }: LocalNode, record: Buffer): { path: string; bytes: Buffer }[] {
  return readdirSync(join(data, packStoreName)).flatMap((name) => {
    const path = join(data, packStoreName, name);
    const bytes = readIfExists(path);
    return bytes?.includes(record) === true ? [{ path, bytes }] : [];
  });
}

/**
 * Flips one bit in a pack of a stopped node, which `verify` must report. A node with replicas must then repair itself.
 * A single node has no other copy, so its file is put back.
 */
export async function corruptPack(context: Context): Promise<void> {
  const { deployment, random } = context;
  const cell = random.pick(deployment.cells);
  const node = random.pick(cell.nodes);
  context.describe(`${node.id} of cell ${cell.name}:`);
  await waitForReplication(context);
  await stopForPacking(node);
  await start(context, [node]);
  const { retention } = await waitForPacking(context, node);
  await node.stop();
  const record = await drawPack(context, node, retention.trimmedTo);
  if (record === null) {
    context.describe('(no pack)');
    return start(context, [node]);
  }
  const bit = random.below(8 * record.length);
  const files = findPackFiles(node, record);
  for (const { path, bytes } of files) writeFileSync(path, flipBit(bytes, 8 * bytes.indexOf(record) + bit));
  const { code, output } = await deployment.run('verify', '--data', node.data);
  check(
    code === 1 && output.includes('pack'),
    `verify does not report the corrupt pack (exit code ${code}): ${output}`,
  );

  if (cell.nodes.length === 1) {
    for (const { path, bytes } of files) writeFileSync(path, bytes);
    return start(context, [node]);
  }
  await start(context, [node]);
  for (const _ of cell.nodes) {
    deployment.rotate();
    await waitUntil(context, () => compareReads(context));
  }
  await waitUntil(context, async () => {
    const { text } = await deployment.request('/metrics', { url: node.http });
    const isRepaired =
      /^quorate_scrub_last_pass_timestamp_seconds [1-9]/m.test(text) && /^quorate_log_entries_damaged 0$/m.test(text);
    if (!isRepaired) return `${node.id} has not repaired the entries of the corrupt pack`;
    return findPackFiles(node, flipBit(record, bit)).length === 0 ? null : `${node.id} still stores the corrupt pack`;
  });
  context.cover('corrupt pack is repaired');
}
