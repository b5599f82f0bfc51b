/**
 * Writes an export to a file or to stdout. A file gets its name only once the export is complete. Output that is not
 * complete ends with a marker, and the command fails.
 */
import { type FileHandle, open, rename, rm, stat } from 'node:fs/promises';
import { createGzip } from 'node:zlib';
import { byteOrderMark } from '../../../common/csv.ts';
import { toError } from '../../../common/errors.ts';
import { type ExportResult, formatIncompleteLine, readExportStream } from '../../../common/export-stream.ts';
import { pluralize } from '../../../common/format.ts';
import { describeScope } from '../../../common/report-scope.ts';
import { createStreamError, createTruncatedResponseError, fetchLines } from '../../client/fetch-json.ts';
import { CommandError } from '../../command.ts';
import { printAll } from '../../output/print.ts';
import { ProgressBar } from '../../output/progress-bar.ts';
import { sanitizeForTerminal } from '../../output/terminal-text.ts';
import type { OutputFormat } from './output-format.ts';

export interface ExportDownload extends OutputFormat {
  readonly url: string;
  /** The route and its parameters. */
  readonly path: string;
  /** Null for stdout. */
  readonly output: string | null;
  readonly bom: boolean;
}

interface Sink {
  readonly write: (chunk: string | Uint8Array) => Promise<void>;
  /** Writes whatever is buffered, after which nothing may follow. */
  readonly finish: () => Promise<void>;
}

const getRowName = ({ format }: OutputFormat): string => (format === 'otlp' ? 'span' : 'row');

/** A running export sends a line about once a second. */
const idleTimeoutMs = 60_000;

class ClosedPipeError extends Error {}

/** Throws CommandError. */
export async function saveExport(download: ExportDownload): Promise<void> {
  const { output } = download;
  const stdout = { write: writeToStdout, finish: () => Promise.resolve() };
  try {
    const { rows, scope } = await (output === null ? receive(download, stdout) : saveToFile(download, output));
    process.stderr.write(
      `Exported ${pluralize(rows, getRowName(download))} ${sanitizeForTerminal(describeScope(scope))}${output === null ? '' : ` into ${output}`}.\n`,
    );
  } catch (error) {
    // The reader, such as `head`, has what it wants.
    if (!(error instanceof ClosedPipeError)) throw error;
  }
}

async function writeToStdout(text: string | Uint8Array): Promise<void> {
  // A terminal must not interpret the control characters of values.
  const lines =
    process.stdout.isTTY && typeof text === 'string'
      ? text
          .split(/\r?\n/)
          .map((line) => sanitizeForTerminal(line))
          .join('\n')
      : text;
  if (!(await printAll([lines]))) throw new ClosedPipeError();
}

/** Writes one gzip member, because some programs read only the first. */
function createGzipSink(file: FileHandle): Sink {
  const gzip = createGzip();
  const output: Buffer[] = [];
  gzip.on('data', (chunk: Buffer) => output.push(chunk));
  const drain = (): Promise<void> => file.appendFile(Buffer.concat(output.splice(0)));
  let finishing: Promise<void> | null = null;
  return {
    write: (chunk) => new Promise((resolve) => gzip.write(chunk, resolve)).then(drain),
    finish: () => (finishing ??= new Promise((resolve) => gzip.once('end', resolve).end()).then(drain)),
  };
}

async function saveToFile(download: ExportDownload, path: string): Promise<ExportResult> {
  const partialPath = `${path}.incomplete`;
  const toWriteError = (error: unknown): never => {
    throw new CommandError(`cannot write ${partialPath}: ${toError(error).message}`);
  };
  if ((await stat(path).catch(() => null))?.isFile() === false)
    throw new CommandError(`${path} is not a regular file: choose another --output, or omit it to write to stdout`);
  // The spans can be confidential, and an existing file would keep its mode.
  await rm(partialPath, { force: true }).catch(toWriteError);
  const file = await open(partialPath, 'wx', 0o600).catch(toWriteError);
  const sink: Sink = download.isGzipped
    ? createGzipSink(file)
    : { write: (chunk) => file.appendFile(chunk), finish: () => Promise.resolve() };
  try {
    const write: Sink['write'] = (chunk) => sink.write(chunk).catch(toWriteError);
    const result = await receive(download, { write, finish: sink.finish });
    await sink.finish().catch(toWriteError);
    await file.sync().catch(toWriteError);
    await rename(partialPath, path).catch(toWriteError);
    return result;
  } catch (error) {
    if ((await file.stat()).size === 0) await rm(partialPath, { force: true });
    else process.stderr.write(`The part that was exported is in ${partialPath}.\n`);
    throw error;
  } finally {
    await file.close();
  }
}

/** Rejects unless the export is complete. */
async function receive(download: ExportDownload, { write, finish }: Sink): Promise<ExportResult> {
  const { url, path, bom, output, format } = download;
  const bar = new ProgressBar();
  const showsProgress = output !== null || !process.stdout.isTTY;
  const state = { hasData: false, isInterrupted: false };
  const markIncomplete = async (reason: string): Promise<void> => {
    if (!state.hasData) return;
    // The server marks a spreadsheet, and one that is cut off cannot be opened.
    await write(format === 'xlsx' ? '' : formatIncompleteLine(reason))
      .then(finish)
      .catch(() => undefined);
  };
  const onSignal = (signal: NodeJS.Signals): void => {
    bar.clear();
    state.isInterrupted = true;
    void markIncomplete('the command was interrupted.').then(() => process.kill(process.pid, signal));
  };
  process.once('SIGINT', onSignal).once('SIGTERM', onSignal);
  try {
    const outcome = await readExportStream(
      fetchLines(url, path, { idleTimeoutMs }),
      async ({ data, base64, progress }) => {
        if (showsProgress) bar.show(pluralize(progress.rows, getRowName(download)), progress.fraction, 1);
        if ((data ?? base64) === undefined || state.isInterrupted) return;
        const prefix = bom && !state.hasData ? byteOrderMark : '';
        state.hasData = true;
        await write(base64 === undefined ? prefix + data : Buffer.from(base64, 'base64'));
      },
    ).finally(() => bar.clear());
    if (outcome.kind === 'truncated') throw createTruncatedResponseError(url);
    if (outcome.kind === 'error') throw createStreamError(url, outcome.error);
    const warnings = outcome.warnings.map((warning) => sanitizeForTerminal(warning));
    if (state.isInterrupted) throw new CommandError('the export was interrupted');
    if (!outcome.isComplete) throw new CommandError(`the export is incomplete. ${warnings.join(' ')}`);
    for (const warning of warnings) process.stderr.write(`${warning}\n`);
    return outcome;
  } catch (error) {
    if (!state.isInterrupted) await markIncomplete(toError(error).message);
    throw error;
  } finally {
    process.off('SIGINT', onSignal).off('SIGTERM', onSignal);
  }
}
