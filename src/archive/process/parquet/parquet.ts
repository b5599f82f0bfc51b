/** Writes Parquet with `parquet-wasm`. The library is loaded on first use, because that takes 5 MB and 0.1 s. */
import { readFile } from 'node:fs/promises';
import type { ReadableStream } from 'node:stream/web';
import type * as ParquetWasm from 'parquet-wasm/esm';
import { toError } from '../../../common/errors.ts';
import { parquetWasmUrl } from '../../../common/program-files.ts';

type Library = typeof ParquetWasm;

let libraryPromise: Promise<Library> | null = null;

export const getParquetLibrary = (): Promise<Library> => (libraryPromise ??= loadLibrary());

async function loadLibrary(): Promise<Library> {
  const library = await import('parquet-wasm/esm');
  library.initSync({ module: await readFile(parquetWasmUrl) });
  return library;
}

/** Higher than any actual row group, so that the library never splits one. */
const maxRowGroupRows = 2 ** 30;
/** Values in these columns rarely repeat, so dictionary encoding would only add overhead. */
const plainColumns = ['Timestamp', 'SpanId', 'ParentSpanId', 'Exact', 'Duration'];

function buildWriterProperties(library: Library): ParquetWasm.WriterProperties {
  const { Compression, Encoding, EnabledStatistics, WriterPropertiesBuilder, WriterVersion } = library;
  let builder = new WriterPropertiesBuilder()
    .setCompression(Compression.ZSTD)
    .setMaxRowGroupSize(maxRowGroupRows)
    .setWriterVersion(WriterVersion.V2)
    .setStatisticsEnabled(EnabledStatistics.Page)
    .setCreatedBy('quorate');
  for (const column of plainColumns) builder = builder.setColumnDictionaryEnabled(column, false);
  return builder
    .setColumnEncoding('Timestamp', Encoding.DELTA_BINARY_PACKED)
    .setColumnEncoding('SpanId', Encoding.DELTA_LENGTH_BYTE_ARRAY)
    .setColumnEncoding('ParentSpanId', Encoding.DELTA_LENGTH_BYTE_ARRAY)
    .build();
}

/**
 * Encodes the rows of these tables as a Parquet file with one row group. Each table is an Arrow IPC stream, and there
 * must be at least one.
 */
export async function encodeParquet(tables: Iterable<Uint8Array>): Promise<Buffer> {
  const library = await getParquetLibrary();
  const failures: Error[] = [];
  function* readBatches(): Generator<ParquetWasm.RecordBatch, void, undefined> {
    try {
      for (const bytes of tables) {
        const table = library.Table.fromIPCStream(bytes);
        yield* table.recordBatches();
        table.free();
      }
    } catch (error) {
      // Record the error, because the library would silently omit these rows.
      failures.push(toError(error));
      throw error;
    }
  }
  const batchStream = globalThis.ReadableStream.from(readBatches());
  const file = await library
    .transformParquetStream(batchStream, buildWriterProperties(library))
    .catch((error: unknown) => {
      throw failures[0] ?? error;
    });
  const chunks: Uint8Array[] = [];
  for await (const chunk of file as ReadableStream<Uint8Array>) chunks.push(chunk);
  const [failure] = failures;
  if (failure !== undefined) throw failure;
  return Buffer.concat(chunks);
}
