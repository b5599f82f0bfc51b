/** Writes Parquet with `parquet-wasm`, which is loaded when the first file is written or read: it takes 5 MB, and 0.1 s. */
import { readFile } from 'node:fs/promises';
import type { ReadableStream } from 'node:stream/web';
import type * as ParquetWasm from 'parquet-wasm/esm';
import { toError } from '../../../common/errors.ts';
import { parquetWasm } from '../../../common/program-files.ts';

type Library = typeof ParquetWasm;

let loading: Promise<Library> | null = null;

export const parquetLibrary = (): Promise<Library> => (loading ??= load());

async function load(): Promise<Library> {
  const library = await import('parquet-wasm/esm');
  library.initSync({ module: await readFile(parquetWasm) });
  return library;
}

/** More than a row group has. */
const rowsMax = 2 ** 30;
/** Each value occurs once or twice, so a dictionary would only add to them. */
const plainColumns = ['Timestamp', 'SpanId', 'ParentSpanId', 'Exact', 'Duration'];

function propertiesOf(library: Library): ParquetWasm.WriterProperties {
  const { Compression, Encoding, EnabledStatistics, WriterPropertiesBuilder, WriterVersion } = library;
  let builder = new WriterPropertiesBuilder()
    .setCompression(Compression.ZSTD)
    .setMaxRowGroupSize(rowsMax)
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

/** A Parquet file with one row group, of the rows in these tables. They come in Arrow's stream format, and there is at least one. */
export async function parquetOf(tables: Iterable<Uint8Array>): Promise<Buffer> {
  const library = await parquetLibrary();
  const failures: Error[] = [];
  function* batches(): Generator<ParquetWasm.RecordBatch, void, undefined> {
    try {
      for (const bytes of tables) {
        const table = library.Table.fromIPCStream(bytes);
        yield* table.recordBatches();
        table.free();
      }
    } catch (error) {
      // The library would leave out these rows.
      failures.push(toError(error));
      throw error;
    }
  }
  const rows = globalThis.ReadableStream.from(batches());
  const file = await library.transformParquetStream(rows, propertiesOf(library)).catch((error: unknown) => {
    throw failures[0] ?? error;
  });
  const pieces: Uint8Array[] = [];
  for await (const piece of file as ReadableStream<Uint8Array>) pieces.push(piece);
  const [failure] = failures;
  if (failure !== undefined) throw failure;
  return Buffer.concat(pieces);
}
