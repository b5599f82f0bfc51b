/**
 * Measures the archive: the writer process's CPU, memory and output size, trace lookups in its files, and DuckDB
 * queries. No node runs: the writer is given the same blocks that a node would send.
 */
import { execFile } from 'node:child_process';
import { readdirSync, readFileSync } from 'node:fs';
import { join } from 'node:path';
import { promisify } from 'node:util';
import { toParquetKey } from '../../src/archive/file-name.ts';
import { openObjectStore } from '../../src/archive/process/store-ownership.ts';
import { readTraceFromFile } from '../../src/archive/process/parquet/read-trace.ts';
import { createWritingProcess } from '../../src/archive/process/writing-process.ts';
import { formatCount } from '../../src/common/format.ts';
import { limits } from '../../src/common/limits.ts';
import { walkExportSync } from '../../src/otlp/walk.ts';
import { realCodec } from '../../src/platform/real/codec.ts';
import { asIndex, asTerm, type Entry, zeroHash } from '../../src/raft/types.ts';
import { BlockBuilder } from '../../src/store/blocks/block-builder.ts';
import type { ArchivedFile } from '../../src/store/log/archive-record.ts';
import { OtlpWorkload } from '../../test/support/otlp-workload.ts';
import { logProgress } from '../harness/command-line.ts';
import { readCpuUs, readMemoryMiB } from '../harness/measure.ts';
import { summarizeLatency, type LatencyStats, sumBy } from '../harness/statistics.ts';
import { formatFigure, formatTable } from '../harness/table.ts';

/** Three exports of 512 spans, as a node batches them at peak load. */
export const spansPerBlock = 1_536;

export interface ArchiveResult {
  readonly spans: number;
  readonly files: number;
  readonly otlpBytesPerSpan: number;
  readonly bytesPerSpan: number;
  readonly filterBytesPerSpan: number;
  readonly cpuUsPerSpan: number;
  readonly memoryMiB: number;
  /** Latency of reading one trace by ID, given its file and row group. */
  readonly lookupMs: LatencyStats;
  /** Null if DuckDB is not on the PATH. */
  readonly queries: readonly { readonly what: string; readonly ms: number }[] | null;
}

const execFileAsync = promisify(execFile);
/** One hour at about 550 spans per second. */
const spansPerFile = 2_000_000;
/** The workload repeats its attributes after this many blocks, with new IDs and later timestamps. */
const batches = 130;
const startMs = Date.UTC(2026, 11, 17);
const lookupCount = 20;

export async function measureArchive(directory: string, spans: number): Promise<ArchiveResult> {
  const archiveDirectory = join(directory, 'archive');
  const worker = createWritingProcess({ location: archiveDirectory, directory: join(directory, 'scratch') });
  const workload = new OtlpWorkload({ seed: 4_711, batches, spansPerBatch: spansPerBlock, startMs });
  const blockCount = Math.ceil(spans / spansPerBlock);
  const blocksPerFile = Math.ceil(spansPerFile / spansPerBlock);
  const files: ArchivedFile[] = [];
  const traceIds: Buffer[] = [];
  let [cpuUs, peakMemoryMiB] = [0, 0];
  try {
    for (let firstBlock = 0; firstBlock < blockCount; firstBlock += blocksPerFile) {
      const end = Math.min(blockCount, firstBlock + blocksPerFile);
      const range = { first: asIndex(firstBlock + 1), last: asIndex(end) };
      const task = {
        cluster: 'bench',
        isNewArchive: firstBlock === 0,
        epoch: '00000000',
        keep: [],
        cleanTo: asIndex(0),
        ...range,
      };
      const generateEntries = async function* (): AsyncGenerator<readonly Entry[], void, undefined> {
        for (let block = firstBlock; block < end; block += 1) {
          const body = workload.body(block);
          if (firstBlock === 0 && traceIds.length < lookupCount)
            traceIds.push(body.subarray(...findFirstTraceId(body)));
          yield [createBlockEntry(block, body)];
          peakMemoryMiB = Math.max(peakMemoryMiB, ...listChildPids(process.pid).map(readMemoryMiB));
        }
      };
      files.push(
        ...(await worker.write({ ...task, readBlocks: generateEntries, readAdjacentBlocks: async function* () {} })),
      );
      logProgress(`${formatCount(sumBy(files, (file) => file.spans))} spans archived`);
    }
    cpuUs = sumBy(listChildPids(process.pid), readCpuUs);
  } finally {
    await worker.close();
  }
  const archivedSpans = sumBy(files, (file) => file.spans);
  return {
    spans: archivedSpans,
    files: files.length,
    otlpBytesPerSpan: workload.averageBytes / spansPerBlock,
    bytesPerSpan: sumBy(files, ({ bytes }) => bytes) / archivedSpans,
    filterBytesPerSpan: sumBy(files, ({ filterBytes }) => filterBytes) / archivedSpans,
    cpuUsPerSpan: cpuUs / archivedSpans,
    memoryMiB: peakMemoryMiB,
    lookupMs: summarizeLatency(await measureLookups(archiveDirectory, files[0] as ArchivedFile, traceIds)),
    queries: await measureQueries(archiveDirectory, traceIds[0]?.toString('hex') ?? ''),
  };
}

function findFirstTraceId(body: Uint8Array): [start: number, end: number] {
  const offset = walkExportSync(body, limits).spans.traceIdOffset[0] as number;
  return [offset, offset + 16];
}

function createBlockEntry(block: number, body: Uint8Array): Entry {
  const builder = new BlockBuilder({ codec: realCodec, bootId: '0'.repeat(32) });
  builder.add(body, walkExportSync(body, limits));
  const timeMs = startMs + block;
  const hashes = { previousHash: zeroHash, payloadHash: zeroHash, hash: zeroHash };
  return {
    index: asIndex(block + 1),
    term: asTerm(1),
    kind: 'block',
    timeMs,
    ...hashes,
    ...builder.seal(block, timeMs),
  };
}

const listChildPids = (pid: number): number[] =>
  readdirSync(`/proc/${pid}/task`).flatMap((thread) =>
    readFileSync(`/proc/${pid}/task/${thread}/children`, 'utf8').trim().split(' ').filter(Boolean).map(Number),
  );

async function measureLookups(
  archiveDirectory: string,
  { name, bytes }: ArchivedFile,
  traceIds: readonly Buffer[],
): Promise<number[]> {
  const objectStore = openObjectStore(archiveDirectory);
  const file = {
    byteLength: bytes,
    slice: async (start: number, end = bytes): Promise<ArrayBuffer> =>
      new Uint8Array((await objectStore.read(toParquetKey(name), start, end)) ?? []).buffer,
  };
  const latenciesMs: number[] = [];
  for (const traceId of traceIds) {
    const startedMs = performance.now();
    // All sampled traces are in the first row group.
    if ((await readTraceFromFile(file, traceId, [0])) === null) throw new Error('a trace is missing from the archive');
    latenciesMs.push(performance.now() - startedMs);
  }
  return latenciesMs;
}

async function measureQueries(archiveDirectory: string, traceId: string): Promise<ArchiveResult['queries']> {
  const fromClause = `FROM read_parquet('${archiveDirectory}/spans/**/*.parquet')`;
  const minuteCondition = `Timestamp BETWEEN '2026-12-17 00:00:10+00' AND '2026-12-17 00:01:10+00'`;
  const newestClause = 'GROUP BY 1 ORDER BY max(Timestamp) DESC LIMIT 20';
  const queries = {
    'trace lookup by ID': `SELECT * ${fromClause} WHERE TraceId = '${traceId}'`,
    'the newest 20 traces of a service in a minute': `SELECT TraceId ${fromClause} WHERE ServiceName = 'payment' AND ${minuteCondition} ${newestClause}`,
    'the newest 20 failed traces of a service': `SELECT TraceId ${fromClause} WHERE ServiceName = 'payment' AND StatusCode = 'Error' ${newestClause}`,
    'the newest 20 traces with an attribute value': `SELECT TraceId ${fromClause} WHERE SpanAttributes['user.id'] = 'u0' ${newestClause}`,
  };
  const timings = [];
  for (const [label, sql] of Object.entries(queries)) {
    const startedMs = performance.now();
    try {
      await execFileAsync('duckdb', ['-csv', '-c', `SET threads = 1; ${sql}`], { maxBuffer: 2 ** 28 });
    } catch (error) {
      if ((error as NodeJS.ErrnoException).code === 'ENOENT') return null;
      throw error;
    }
    timings.push({ what: label, ms: performance.now() - startedMs });
  }
  return timings;
}

export function renderArchive({ lookupMs, queries, ...result }: ArchiveResult): string[] {
  const rows = [
    ['bytes per span', formatFigure(result.bytesPerSpan)],
    ['Bloom filter bytes per span', formatFigure(result.filterBytesPerSpan)],
    ['CPU us per span', formatFigure(result.cpuUsPerSpan)],
    ['peak memory of the writer process, MiB', formatFigure(result.memoryMiB)],
    [
      'trace lookup in a known row group, p50 / max, ms',
      `${formatFigure(lookupMs.p50)} / ${formatFigure(lookupMs.max)}`,
    ],
    ...(queries ?? []).map(({ what, ms }) => [`DuckDB with one thread: ${what}, ms`, formatFigure(ms)]),
  ];
  return [
    `Archive of ${formatCount(result.spans)} spans in ${result.files} files on the local disk:`,
    ...formatTable(['', ''], rows).slice(1),
    ...(queries === null ? ['DuckDB is not on the PATH, so its queries were not measured.'] : []),
  ];
}
