/** Derives the format of an export from its flags and the name of its file, which must not promise another one. */
import type { ExportFormat } from '../../../common/export-stream.ts';
import { ConfigError } from '../../../config/settings.ts';

export interface OutputFormat {
  readonly format: ExportFormat;
  readonly isGzipped: boolean;
}

const formatsByExtension: ReadonlyMap<string, ExportFormat> = new Map([
  ['csv', 'csv'],
  ['xlsx', 'xlsx'],
  ['json', 'otlp'],
  ['jsonl', 'otlp'],
  ['ndjson', 'otlp'],
  ['ndjsonl', 'otlp'],
]);

/** Any other extension, such as `txt` or a date, promises nothing. */
const foreignExtensions: ReadonlySet<string> = new Set(
  [
    'xls xlsb xlsm xlt xltx ods fods numbers tsv tab psv pdf doc docx htm html md xml yaml yml',
    'parquet pq orc avro arrow feather ipc pb binpb proto msgpack pkl pickle h5 db sqlite sqlite3 duckdb sql',
    'zip 7z rar tar tgz gz gzip bz2 xz zst zstd lz4 lzma br snappy z',
  ].flatMap((line) => line.split(' ')),
);

/** The first of `formats` is the default. Throws ConfigError. */
export function resolveOutputFormat(
  {
    output,
    format,
    bom,
  }: { readonly output: string | null; readonly format: ExportFormat | null; readonly bom: boolean },
  formats: readonly [ExportFormat, ...ExportFormat[]],
): OutputFormat {
  const name = (output ?? '').toLowerCase();
  const isGzipped = name.endsWith('.gz');
  const [, extension = ''] = /\.(\w+)$/.exec(isGzipped ? name.slice(0, -'.gz'.length) : name) ?? [];
  const promised = formatsByExtension.get(extension);
  if (foreignExtensions.has(extension) || (promised !== undefined && !formats.includes(promised))) {
    const choices = formats.map((choice) => `.${choice === 'otlp' ? 'jsonl' : choice}`).join(', ');
    throw new ConfigError(
      `this command cannot write a .${extension} file: end --output in ${choices}, or add .gz to one of them`,
    );
  }
  if (promised !== undefined && format !== null && format !== promised)
    throw new ConfigError(`--format ${format} contradicts the extension .${extension} of --output: change one of them`);
  const resolved = format ?? promised ?? formats[0];
  if (bom && resolved !== 'csv') throw new ConfigError('--bom applies only to CSV: omit it, or use --format csv');
  if (resolved === 'xlsx' && output === null && process.stdout.isTTY)
    throw new ConfigError('a terminal cannot show an xlsx file: add --output FILE.xlsx');
  return { format: resolved, isGzipped };
}
