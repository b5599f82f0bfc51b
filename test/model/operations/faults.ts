/** Model-based test operations that crash nodes and corrupt archive files. They do not change the expected data. */
import { writeFileSync } from 'node:fs';
import { basename } from 'node:path';
import { setTimeout as delay } from 'node:timers/promises';
import { parseTraceKey } from '../../support/trace-keys.ts';
import { findSilentFlip, flipBit, readIfExists } from '../archive-files.ts';
import { compareArchiveFiles, compareReads, waitForGateway, waitForReplication } from '../checks.ts';
import { check, checkSuccess, type Context, waitUntil } from '../context.ts';
import { isRunning } from '../deployment.ts';
import type { ModelSpan } from '../model.ts';
import { toItemId } from '../workload.ts';
import { deleteById } from './deletion.ts';
import { waitForArchivingAndExpiry, skipTime } from './traces.ts';

const toTraceId = (trace: string): string => parseTraceKey(trace).traceId;

/** Kills every node of a cell while it archives, expires, packs or deletes. A crash must not look like corruption. */
export async function crash(context: Context): Promise<void> {
  const { deployment, random } = context;
  const { name, nodes } = random.pick(deployment.cells);
  const isDeleting = random.below(2) === 0;
  await (isDeleting ? deleteById(context) : skipTime(context));
  // The delay only varies the moment of the crash. No check depends on it.
  const afterMs = random.below(1_500);
  context.describe(`then kill cell ${name} after ${afterMs} ms`);
  await delay(afterMs);
  await Promise.all(nodes.map((node) => node.kill()));
  if (random.below(2) === 0) checkSuccess(await deployment.run('verify', '--data', random.pick(nodes).data), 'verify');
  await deployment.launch(nodes);
  await waitForReplication(context);
  await waitForGateway(context);
  if (!isDeleting) await waitForArchivingAndExpiry(context);
}

/** Kills one node of three. It stays down during the following operations. */
export async function killNode(context: Context): Promise<void> {
  const node = context.random.pick(context.deployment.cells.flatMap(({ nodes }) => (nodes.length > 1 ? nodes : [])));
  context.describe(node.id);
  await waitForReplication(context);
  await node.kill();
  await waitForReplication(context);
  await waitForGateway(context);
}

export async function restartNode(context: Context): Promise<void> {
  await context.deployment.launch(context.deployment.nodes.filter((node) => !isRunning(node)));
  await waitForReplication(context);
}

/** Flips one bit in a Parquet file or its ID filter. The file stays corrupt during the following operations. */
export async function corruptArchiveFile(context: Context): Promise<void> {
  const { deployment, model, random } = context;
  // Files that are about to be rewritten or removed would make the outcome a race.
  await waitUntil(context, () => compareArchiveFiles(context));
  const lists = await Promise.all(
    deployment.cells.map(async (cell) => (await cell.archive.list()).map((file) => ({ cell, file }))),
  );
  const candidates = lists.flat().flatMap(({ cell, file }) => {
    const spans = model.spans.filter((item) => item.state === 'stored' && file.writers.has(toItemId(item)));
    const isKept = ({ archive, trace }: ModelSpan): boolean =>
      file.path.includes('/keep=hold/') ? model.holds.has(trace) : model.hour < (archive?.keptUntilHour ?? 0);
    return spans.filter(isKept).map((item) => ({ cell, file, item }));
  });
  if (candidates.length === 0) return context.describe('(no file)');
  const archivedOnly = candidates.filter(({ item }) => !item.isInLog);
  const { cell, file, item: chosen } = random.pick(archivedOnly.length > 0 ? archivedOnly : candidates);
  const target = random.pick(['value', 'value', 'file', 'filter'] as const);
  const path = target === 'filter' ? file.filterPath : file.path;
  const original = readIfExists(path);
  if (original === null) return context.describe('(no file)');

  const silentBit = target === 'value' && !chosen.isRecord ? await findSilentFlip(original, random) : null;
  const bit = silentBit ?? random.below(8 * original.length);
  writeFileSync(path, flipBit(original, bit));
  context.describe(`bit ${bit} of ${basename(path)} in cell ${cell.name}`);
  context.cover(
    `flipped bit in ${silentBit !== null ? 'a value' : target === 'filter' ? 'a filter' : 'a Parquet file'}`,
  );
  // A corrupt filter affects every trace, because a node can no longer rule out that the file contains it. A corrupt
  // file affects its trace IDs in all tenants, because filters do not distinguish tenants.
  const traceIds = model.listTraces((item) => file.writers.has(toItemId(item))).map(toTraceId);
  context.corruption = {
    path,
    original,
    affects: (trace) => target === 'filter' || traceIds.includes(toTraceId(trace)),
  };

  await waitUntil(context, () => compareReads(context));
  if (!cell.nodes.every(isRunning)) return;
  const { code, output } = await deployment.run('verify', '--url', deployment.getCellUrl(cell));
  const isReported = code === 1 && output.includes(basename(path).replace(/\.\w+$/, ''));
  check(isReported, `verify does not report the corrupt file, and exits with ${code}: ${output}`);
}

/** Puts the original file back, as an operator does from a copy of the archive. */
export async function repairFile(context: Context): Promise<void> {
  const { corruption } = context;
  if (corruption !== null && readIfExists(corruption.path) !== null)
    writeFileSync(corruption.path, corruption.original);
  context.corruption = null;
  await waitUntil(context, async () => (await compareArchiveFiles(context)) ?? compareReads(context));
}
