/**
 * The store that searches are measured on: one node with many spans. Each block has 1,536 of them, as when three exports of
 * 512 come together at peak. Every rare value of the workload is in 20 traces, spread evenly over the store.
 */
import { existsSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { LocalCluster } from '../../cluster/local-cluster.ts';
import { HttpClient } from '../../test/support/http.ts';
import { OtlpWorkload } from '../../test/support/otlp-workload.ts';
import { logProgress } from '../harness/command-line.ts';
import { postExport } from '../load/sender.ts';

export const spansPerBlock = 1_536;
/** The workload repeats its attributes so many times, with new ids and later times. */
const rounds = 20;
/** The workload is made as if so many spans came in. */
const spansPerSecond = 20_000;
const timeoutMs = 30_000;
const seed = 4_711;

export interface SearchStore {
  readonly spans: number;
  readonly otlpBytes: number;
  /** When the last spans were stored. */
  readonly storedMs: number;
}

export const searchCluster = (directory: string): Promise<LocalCluster> =>
  LocalCluster.prepare({ nodes: 1, data: directory });

/** Resolves when the store has its spans and the node has stopped. Reuses a complete store in `directory`. */
export async function fillSearchStore(directory: string, spans: number): Promise<SearchStore> {
  // Written last, so a store that has it is whole.
  const facts = join(directory, 'store.json');
  if (existsSync(facts)) {
    logProgress(`the store in ${directory} is used again`);
    return JSON.parse(readFileSync(facts, 'utf8')) as SearchStore;
  }
  rmSync(directory, { recursive: true, force: true });
  const cluster = await searchCluster(directory);
  try {
    await cluster.startAll();
    const store = await fill(cluster.nodes[0]?.http ?? '', spans);
    await cluster.stop();
    writeFileSync(facts, `${JSON.stringify(store)}\n`);
    return store;
  } finally {
    await cluster.stop();
  }
}

async function fill(url: string, wanted: number): Promise<SearchStore> {
  logProgress(`making ${wanted.toLocaleString('en')} spans`);
  const batches = Math.ceil(wanted / rounds / spansPerBlock);
  const blocks = batches * rounds;
  // The newest span starts now, so that no clock seems to be ahead.
  const startMs = Date.now() - (1_000 * blocks * spansPerBlock) / spansPerSecond;
  const workload = new OtlpWorkload({ seed, batches, spansPerBatch: spansPerBlock, startMs });
  const client = new HttpClient(url);
  let otlpBytes = 0;
  try {
    let body = workload.body(0);
    for (let block = 1; block <= blocks; block += 1) {
      // One export at a time, so that each becomes a block.
      const answer = postExport(client, body, timeoutMs);
      otlpBytes += body.length;
      body = workload.body(block);
      const status = await answer;
      if (status !== 200) throw new Error(`an export was answered with ${status}`);
      if (block % batches === 0 && (block / batches) % 5 === 0)
        logProgress(`${(block * spansPerBlock).toLocaleString('en')} spans stored`);
    }
  } finally {
    client.close();
  }
  return { spans: blocks * spansPerBlock, otlpBytes, storedMs: Date.now() };
}
