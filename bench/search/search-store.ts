/**
 * Builds the store for the search benchmarks: a single node with many spans. Each block has 1,536 spans, as when three
 * 512-span exports are batched at peak load. Every rare value occurs in 20 traces, spread evenly over the store.
 */
import { existsSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { LocalCluster } from '../../src/cli/dev/local-cluster.ts';
import { formatCount } from '../../src/common/format.ts';
import type { HttpClient } from '../../test/support/http.ts';
import { OtlpWorkload } from '../../test/support/otlp-workload.ts';
import { withClient, postExport } from '../harness/clients.ts';
import { logProgress } from '../harness/command-line.ts';

export const spansPerBlock = 1_536;
/** Number of times that the workload repeats its attributes, with new IDs and later timestamps. */
const repetitions = 20;
/** The ingest rate that the span timestamps simulate. */
const spansPerSecond = 20_000;
const timeoutMs = 30_000;
const seed = 4_711;

export interface SearchStore {
  readonly spans: number;
  readonly otlpBytes: number;
  /** When the last spans were stored. */
  readonly storedMs: number;
}

/**
 * Packing is off, because it would start in the middle of the measurements. The `packs` section measures packed data.
 */
export const prepareSearchCluster = (directory: string): Promise<LocalCluster> =>
  LocalCluster.prepare({ nodes: 1, data: directory, environment: { QUORATE_PACK_AFTER: 'off' } });

/** Fills the store and stops the node. Reuses a complete store that already exists in `directory`. */
export async function fillSearchStore(directory: string, spans: number): Promise<SearchStore> {
  // Written last, so its presence marks the store as complete.
  const metadataPath = join(directory, 'store.json');
  if (existsSync(metadataPath)) {
    logProgress(`reusing the store in ${directory}`);
    return JSON.parse(readFileSync(metadataPath, 'utf8')) as SearchStore;
  }
  rmSync(directory, { recursive: true, force: true });
  const cluster = await prepareSearchCluster(directory);
  try {
    await cluster.startAll();
    const store = await withClient(cluster.node('n1').http, (client) => fill(client, spans));
    await cluster.stop();
    writeFileSync(metadataPath, `${JSON.stringify(store)}\n`);
    return store;
  } finally {
    await cluster.stop();
  }
}

async function fill(client: HttpClient, targetSpans: number): Promise<SearchStore> {
  logProgress(`generating ${formatCount(targetSpans)} spans`);
  const batchCount = Math.ceil(targetSpans / repetitions / spansPerBlock);
  const blockCount = batchCount * repetitions;
  // Make the newest span start now, so that no timestamp is in the future.
  const startMs = Date.now() - (1_000 * blockCount * spansPerBlock) / spansPerSecond;
  const workload = new OtlpWorkload({ seed, batches: batchCount, spansPerBatch: spansPerBlock, startMs });
  let otlpBytes = 0;
  let body = workload.body(0);
  for (let block = 1; block <= blockCount; block += 1) {
    // Send one export at a time, so that each becomes its own block.
    const response = postExport(client, body, timeoutMs);
    otlpBytes += body.length;
    body = workload.body(block);
    const status = await response;
    if (status !== 200) throw new Error(`an export failed with ${status}`);
    if (block % batchCount === 0 && (block / batchCount) % 5 === 0)
      logProgress(`${formatCount(block * spansPerBlock)} spans stored`);
  }
  return { spans: blockCount * spansPerBlock, otlpBytes, storedMs: Date.now() };
}
