/** Reads an archive directory as an external query engine does, using only the layout in docs/retention.md. */
import { globSync, readFileSync, statSync } from 'node:fs';
import { join } from 'node:path';
import { zstdDecompressSync } from 'node:zlib';
import { parquetMetadata, parquetReadObjects } from 'hyparquet';
import { defaultTenant } from '../../src/common/tenants.ts';
import type { SeededRandom } from '../support/seeded-random.ts';
import { parseTraceKey, toTraceKey } from '../support/trace-keys.ts';
import { toItemId } from './workload.ts';

export interface ArchiveFile {
  readonly path: string;
  readonly filterPath: string;
  /** Identifies the cluster that wrote the file. */
  readonly epoch: string;
  /** The index of the last entry of that cluster's log that the file covers. */
  readonly lastIndex: number;
  /** The writer of each span or record in the file, by `toItemId`. */
  readonly writers: ReadonlyMap<string, string | null>;
}

const compressors = { ZSTD: (input: Uint8Array): Uint8Array => zstdDecompressSync(input) };

const toText = (value: unknown): string =>
  value instanceof Uint8Array ? Buffer.from(value).toString() : String(value);

const readColumns = (bytes: Buffer, ...columns: string[]): Promise<Record<string, unknown>[]> =>
  parquetReadObjects({ file: new Uint8Array(bytes).buffer, compressors, columns });

export class ArchiveDirectory {
  readonly path: string;
  /** The epochs of the clusters that wrote here before a restore or a recovery. */
  readonly inheritedEpochs = new Set<string>();
  /** Files are immutable. The cache also preserves the original content of a file that the test corrupts. */
  readonly #cache = new Map<string, ArchiveFile>();

  constructor(path: string) {
    this.path = path;
  }

  /** Returns the Parquet files, ordered by retention rule and then by age. */
  async list(): Promise<ArchiveFile[]> {
    const names = globSync('{spans,logs}/**/*.parquet', { cwd: this.path }).toSorted();
    const files = await Promise.all(names.map(async (name) => this.#cache.get(name) ?? this.#read(name)));
    return files.filter((file) => file !== null);
  }

  async markInherited(): Promise<void> {
    for (const { epoch } of await this.list()) this.inheritedEpochs.add(epoch);
  }

  /** Returns the given traces that appear in the holds or deletions published under `state/`. */
  filterPublished(kind: 'holds' | 'deletions', traces: Iterable<string>): Set<string> {
    const objects = globSync(`state/*-${kind}-${'?'.repeat(32)}`, { cwd: this.path });
    const content = Buffer.concat(objects.flatMap((name) => readIfExists(join(this.path, name)) ?? []));
    return new Set(
      [...traces].filter((trace) => {
        const { traceId, tenant } = parseTraceKey(trace);
        if (kind === 'deletions')
          return content.includes(traceId, 0, 'hex') && (tenant === defaultTenant || content.includes(tenant));
        return content.includes(tenant === defaultTenant ? `${traceId}","ticket"` : `${traceId}","tenant":"${tenant}"`);
      }),
    );
  }

  /** Returns a string that changes whenever any file is added, removed or modified. */
  snapshotListing(): string {
    const names = globSync('**', { cwd: this.path }).toSorted();
    return names.map((name) => `${name} ${statSync(join(this.path, name), { throwIfNoEntry: false })?.mtimeMs}`).join();
  }

  /** Returns null if the file was removed after it was listed. */
  async #read(name: string): Promise<ArchiveFile | null> {
    const path = join(this.path, name);
    const bytes = readIfExists(path);
    if (bytes === null) return null;
    // A file omits these columns if all its rows belong to the default tenant and have no writer.
    const { schema } = parquetMetadata(new Uint8Array(bytes).buffer);
    const provenanceColumns = schema.some((column) => column.name === 'Tenant') ? ['Tenant', 'Writer'] : [];
    const rows = await readColumns(bytes, 'TraceId', 'SpanId', ...provenanceColumns);
    const [, epoch = '', lastIndex] = /\/(?:logs-)?([\da-f]{8})-\d+-(\d+)/.exec(name) ?? [];
    const file = {
      path,
      filterPath: join(this.path, name.replace(/^(?:spans|logs)(.*)\.parquet$/, 'filters$1.filter')),
      epoch,
      lastIndex: Number(lastIndex),
      writers: new Map(
        rows.map(({ TraceId: traceId, SpanId: spanId, Tenant: tenant = defaultTenant, Writer: writer }) => {
          const trace = toTraceKey({ tenant: toText(tenant), traceId: toText(traceId) });
          const itemId = toItemId({ trace, spanId: toText(spanId), isRecord: name.startsWith('logs/') });
          return [itemId, toText(writer ?? '') || null];
        }),
      ),
    };
    this.#cache.set(name, file);
    return file;
  }
}

/** Returns a copy with one bit inverted. */
export function flipBit(bytes: Buffer, bit: number): Buffer {
  const copy = Buffer.from(bytes);
  copy.writeUInt8(copy.readUInt8(bit >> 3) ^ (1 << (bit % 8)), bit >> 3);
  return copy;
}

/**
 * Returns a bit whose inversion changes an attribute value but keeps the file well-formed, or null if none is found.
 */
export async function findSilentFlip(bytes: Buffer, random: SeededRandom): Promise<number | null> {
  const readAttributes = async (file: Buffer): Promise<string> =>
    JSON.stringify(await readColumns(file, 'SpanAttributes'));
  const original = await readAttributes(bytes);
  const values = parquetMetadata(new Uint8Array(bytes).buffer).row_groups[0]?.columns.find(
    ({ meta_data: column }) => column?.path_in_schema.join() === 'SpanAttributes,entries,value',
  )?.meta_data;
  // The dictionary page holds the values. Skip its header, because a wrong count there could make the reader loop
  // forever.
  const [start, end] = [Number(values?.dictionary_page_offset) + 32, Number(values?.data_page_offset)];
  for (let attempt = 0; attempt < 20 && start < end; attempt += 1) {
    const bit = random.between(8 * start, 8 * end - 1);
    if ((await readAttributes(flipBit(bytes, bit)).catch(() => original)) !== original) return bit;
  }
  return null;
}

export function readIfExists(path: string): Buffer | null {
  try {
    return readFileSync(path);
  } catch (error) {
    if ((error as NodeJS.ErrnoException).code === 'ENOENT') return null;
    throw error;
  }
}
