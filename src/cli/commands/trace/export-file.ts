/**
 * Writes an export to a file or to stdout. A file gets its name only once the export is complete. Output that is not
 * complete ends with a marker, and the command fails.
 */
import { open, rename, rm, stat } from 'node:fs/promises';
import { byteOrderMark } from '../../../common/csv.ts';
import { toError } from '../../../common/errors.ts';
import { formatIncompleteLine, readExportStream } from '../../../common/export-stream.ts';
import { pluralize } from '../../../common/format.ts';
import { createStreamError, createTruncatedResponseError, fetchLines, hasErrorCode } from '../../client/fetch-json.ts';
import { CommandError } from '../../command.ts';
import { printAll } from '../../output/print.ts';
import { ProgressBar } from '../../output/progress-bar.ts';
import { sanitizeForTerminal } from '../../output/terminal-text.ts';

export interface ExportDownload {
  readonly url: string;
  /** The route and its parameters. */
  readonly path: string;
  /** Null for stdout. */
  readonly output: string | null;
  readonly bom: boolean;
  /** Completes the summary `Exported 12 rows`. */
  readonly rangeText: string;
  readonly rowName: 'row' | 'span';
}

type Write = (text: string) => Promise<void>;

/** A running export sends a line about once a second. */
const idleTimeoutMs = 60_000;

class ClosedPipeError extends Error {}

/** Throws CommandError. */
export async function saveExport(download: ExportDownload): Promise<void> {
  const { output, rowName, rangeText } = download;
  try {
    const rows = await (output === null ? receive(download, writeToStdout) : saveToFile(download, output));
    process.stderr.write(
      `Exported ${pluralize(rows, rowName)} ${rangeText}${output === null ? '' : ` into ${output}`}.\n`,
    );
  } catch (error) {
    if (hasErrorCode(error, 'no-such-path'))
      throw new CommandError(`the server at ${download.url} runs a version that cannot export: upgrade it`);
    // The reader, such as `head`, has what it wants.
    if (!(error instanceof ClosedPipeError)) throw error;
  }
}

async function writeToStdout(text: string): Promise<void> {
  // A terminal must not interpret the control characters of values.
  const lines = process.stdout.isTTY
    ? text
        .split(/\r?\n/)
        .map((line) => sanitizeForTerminal(line))
        .join('\n')
    : text;
  if (!(await printAll([lines]))) throw new ClosedPipeError();
}

async function saveToFile(download: ExportDownload, path: string): Promise<number> {
  const partialPath = `${path}.incomplete`;
  const toWriteError = (error: unknown): never => {
    throw new CommandError(`cannot write ${partialPath}: ${toError(error).message}`);
  };
  if ((await stat(path).catch(() => null))?.isFile() === false)
    throw new CommandError(`${path} is not a regular file: choose another --output, or omit it to write to stdout`);
  const file = await open(partialPath, 'w').catch(toWriteError);
  try {
    const rows = await receive(download, (text) => file.appendFile(text).catch(toWriteError));
    await file.sync().catch(toWriteError);
    await rename(partialPath, path).catch(toWriteError);
    return rows;
  } catch (error) {
    if ((await file.stat()).size === 0) await rm(partialPath, { force: true });
    else process.stderr.write(`The part that was exported is in ${partialPath}.\n`);
    throw error;
  } finally {
    await file.close();
  }
}

/** Resolves with the number of rows if the export is complete. */
async function receive({ url, path, bom, output, rowName }: ExportDownload, write: Write): Promise<number> {
  const bar = new ProgressBar();
  const showsProgress = output !== null || !process.stdout.isTTY;
  const state = { hasData: false, isInterrupted: false };
  const markIncomplete = async (reason: string): Promise<void> => {
    if (state.hasData) await write(formatIncompleteLine(reason)).catch(() => undefined);
  };
  const onSignal = (signal: NodeJS.Signals): void => {
    bar.clear();
    state.isInterrupted = true;
    void markIncomplete('the command was interrupted.').then(() => process.kill(process.pid, signal));
  };
  process.once('SIGINT', onSignal).once('SIGTERM', onSignal);
  try {
    const outcome = await readExportStream(fetchLines(url, path, { idleTimeoutMs }), async ({ data, progress }) => {
      if (showsProgress) bar.show(pluralize(progress.rows, rowName), progress.fraction, 1);
      if (data === undefined || state.isInterrupted) return;
      const prefix = bom && !state.hasData ? byteOrderMark : '';
      state.hasData = true;
      await write(prefix + data);
    }).finally(() => bar.clear());
    if (outcome.kind === 'truncated') throw createTruncatedResponseError(url);
    if (outcome.kind === 'error') throw createStreamError(url, outcome.error);
    const warnings = outcome.warnings.map((warning) => sanitizeForTerminal(warning));
    if (state.isInterrupted) throw new CommandError('the export was interrupted');
    if (!outcome.isComplete) throw new CommandError(`the export is incomplete. ${warnings.join(' ')}`);
    for (const warning of warnings) process.stderr.write(`${warning}\n`);
    return outcome.rows;
  } catch (error) {
    if (!state.isInterrupted) await markIncomplete(toError(error).message);
    throw error;
  } finally {
    process.off('SIGINT', onSignal).off('SIGTERM', onSignal);
  }
}
