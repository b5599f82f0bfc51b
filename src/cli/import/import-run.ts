/**
 * One run of `quorate import`: reads the sources, sends their data, checkpoints its progress, and reports what was
 * skipped. A corrupt line, span or file is reported, and does not affect the rest.
 *
 * A "record" here is a part of the input that can be translated on its own, not an OTLP log record.
 */
import { createReadStream } from 'node:fs';
import { resolve } from 'node:path';
import { crc32 } from 'node:zlib';
import { pluralize, formatCount } from '../../common/format.ts';
import { defaultTenant } from '../../common/tenants.ts';
import { hourMs, MiB } from '../../common/units.ts';
import { CommandError } from '../command.ts';
import { ProgressBar } from '../output/progress-bar.ts';
import { sanitizeForTerminal } from '../output/terminal-text.ts';
import type { SearchPeriod } from './source-adapters.ts';
import { CheckpointFile } from './checkpoint-file.ts';
import { type InputRecord, readRecords } from './read-records.ts';
import { getRemainingPeriods, type SourceReader } from './source-reader.ts';
import { SpanSender } from './send-spans.ts';
import { incrementCount, RecordError, translateRecords, type TranslatedRecords } from './to-otlp.ts';
import { SourceError, decodeInput } from './decode-input.ts';
import { itemNames } from '../client/post-export.ts';

/** How long the import keeps retrying while the cluster or the source is unavailable. */
export const maxOutageMs = 600_000;
/** The maximum size of a batch of records that are translated together. */
const maxBatchBytes = MiB;
const chunkBytes = MiB;
/** The maximum number of problems that are printed for one source. */
const maxReportedProblems = 5;

export interface InputFile {
  /** `-` stands for stdin. */
  readonly path: string;
  readonly bytes: number;
  readonly changedAtMs: number;
  /** False for a pipe. */
  readonly isFile: boolean;
}

/** How much of a file has been acknowledged. The fields are the keys of the checkpoint file. */
interface FilePosition {
  /** The number of acknowledged records. */
  readonly pieces: number;
  /** The CRC-32 of the concatenated acknowledged records, which detects that the file was replaced. */
  readonly checksum: number;
  /** The file's size and modification time, set once it has been read to its end. */
  readonly bytes?: number;
  readonly changedAtMs?: number;
}
const startPosition: FilePosition = { pieces: 0, checksum: 0 };

type Checkpoint<Position> = Position & {
  /** Whether data was skipped, so that a resumed import still exits with an error. */
  readonly hasLosses?: boolean;
  /** The tenant that the imported spans had in their source, so that a resumed import does not add another. */
  readonly sourceTenant?: string;
};

export interface TargetTenant {
  /** Null if the client has several tenants, or lacks the role to list them. */
  readonly name: string | null;
  /** Whether `--tenant` names it, which allows spans to move from another tenant. */
  readonly isExplicit: boolean;
}

export class ImportRun {
  readonly #url: string;
  readonly #clusterId: string | null;
  readonly #targetTenant: TargetTenant;
  readonly #sendsLogs: boolean;
  readonly #bar = new ProgressBar();
  readonly #sender: SpanSender;
  readonly #otherSignalCounts = new Map<string, number>();
  readonly #warningCounts = new Map<string, number>();
  readonly #logWarningCounts = new Map<string, number>();
  readonly #checkpointFiles: { write(): void; remove(): void }[] = [];
  #problemCount = 0;
  /** The number of records that could not be translated. */
  #unreadableRecordCount = 0;
  #sourceReader: SourceReader | null = null;
  #sourceTenant: string | undefined;
  /** Whether the interrupted run that this one resumes skipped any data. */
  #previousRunHadLosses = false;
  #isResumed = false;
  /** When a retry was last reported. */
  #retryReportedAtMs = -Infinity;

  constructor(
    url: string,
    clusterId: string | null,
    targetTenant: TargetTenant = { name: defaultTenant, isExplicit: false },
    sendsLogs = true,
  ) {
    this.#sendsLogs = sendsLogs;
    this.#targetTenant = targetTenant;
    this.#url = url;
    this.#clusterId = clusterId;
    this.#sender = new SpanSender({ url, sendsLogs, maxOutageMs, onRetry: (reason) => this.#reportRetry(reason) });
  }

  async importFiles(files: readonly InputFile[]): Promise<void> {
    const totalBytes = files.reduce((sum, { bytes }) => sum + bytes, 0);
    let importedBytes = 0;
    for (const file of files) {
      await this.#importFile(file, (bytes) => this.#showProgress(file.path, importedBytes + bytes, totalBytes));
      importedBytes += file.bytes;
    }
    await this.#sender.flush();
  }

  async #importFile(file: InputFile, onProgress: (bytes: number) => void): Promise<void> {
    const { path, bytes, changedAtMs, isFile } = file;
    const name = path === '-' ? 'Standard input' : path;
    const checkpointFile = this.#openCheckpointFile<Checkpoint<FilePosition>>(path === '-' ? path : resolve(path));
    const checkpoint: Checkpoint<FilePosition> = checkpointFile.read() ?? startPosition;
    if (isFile && checkpoint.bytes === bytes && checkpoint.changedAtMs === changedAtMs) {
      this.#markResumed(checkpoint);
      return;
    }
    let position = startPosition;
    const reportProblem = this.#createProblemReporter(name);
    const batcher = new RecordBatcher((records, onAcknowledged) => this.#send(records, reportProblem, onAcknowledged));
    try {
      for await (const record of readRecords(decodeInput(readChunks(path, onProgress)))) {
        if (record.problem !== null) {
          if (position.pieces >= checkpoint.pieces) reportProblem(record.location, record.problem);
          continue;
        }
        const nextPosition: FilePosition = {
          pieces: position.pieces + 1,
          checksum: crc32(record.bytes, position.checksum),
        };
        position = nextPosition;
        if (nextPosition.pieces > checkpoint.pieces)
          await batcher.add(record, () => checkpointFile.advance(this.#createCheckpoint(nextPosition)));
        else if (nextPosition.pieces === checkpoint.pieces) {
          if (nextPosition.checksum !== checkpoint.checksum) break;
          this.#markResumed(checkpoint);
        }
      }
    } catch (error) {
      if (!(error instanceof SourceError) && !(error instanceof Error && 'syscall' in error)) throw error;
      reportProblem('', error instanceof SourceError ? error.message : `cannot be read (${error.message})`);
    }
    const hasChanged =
      position.pieces < checkpoint.pieces ||
      (position.pieces === checkpoint.pieces && position.checksum !== checkpoint.checksum);
    if (hasChanged) {
      checkpointFile.remove();
      if (isFile) return this.#importFile(file, onProgress);
      throw new CommandError(
        `${name} has changed since the import was interrupted: run the command again to import it from the beginning`,
      );
    }
    await batcher.flush();
    if (position.pieces === 0 && reportProblem.count === 0) this.#warn(`${name} is empty.`);
    await this.#sender.add([], () => {
      checkpointFile.advance(this.#createCheckpoint({ ...position, ...(isFile ? { bytes, changedAtMs } : {}) }));
      checkpointFile.write();
    });
  }

  async importFromServer(sourceReader: SourceReader, sourceUrl: string, lookbackMs: number): Promise<void> {
    const { name } = sourceReader;
    const checkpointFile = this.#openCheckpointFile<Checkpoint<SearchPeriod>>(
      qualifyWithTenant(sourceUrl, sourceReader.tenant),
    );
    const checkpoint = checkpointFile.read();
    const nowMs = Date.now();
    // Allow for clocks that run ahead.
    const fullPeriod = { fromMs: nowMs - lookbackMs, toMs: nowMs + hourMs };
    // Newer traces may still receive spans, so a resumed import fetches them again.
    const completeBeforeMs = nowMs - hourMs;
    this.#sourceReader = sourceReader;
    if (checkpoint !== null) this.#markResumed(checkpoint);
    const reportProblem = this.#createProblemReporter(name);
    const batcher = new RecordBatcher((records, onAcknowledged) => this.#send(records, reportProblem, onAcknowledged));
    let reportedGapCount = 0;
    for (const period of getRemainingPeriods(fullPeriod, checkpoint)) {
      // A checkpoint holds one contiguous range, and periods are imported from newest to oldest. A period that is newer
      // than the checkpoint can therefore join its range only once it is complete.
      const isAfterCheckpoint = checkpoint !== null && period.toMs === fullPeriod.toMs;
      const onProgress = async (importedBackToMs: number): Promise<void> => {
        await batcher.flush();
        await this.#sender.flush();
        this.#showProgress(
          `${name}, back to ${new Date(importedBackToMs).toISOString()}`,
          fullPeriod.toMs - importedBackToMs,
          fullPeriod.toMs - fullPeriod.fromMs,
        );
        for (const gap of [...sourceReader.gaps].slice(reportedGapCount)) reportProblem('', gap);
        reportedGapCount = sourceReader.gaps.size;
        // A checkpoint does not record suspected gaps, so a resumed import must find them again.
        if (sourceReader.suspectedGaps.length > 0) return;
        if (!isAfterCheckpoint)
          checkpointFile.advance(this.#createCheckpoint({ fromMs: importedBackToMs, toMs: completeBeforeMs }));
        else if (importedBackToMs === period.fromMs)
          checkpointFile.advance(this.#createCheckpoint({ fromMs: checkpoint.fromMs, toMs: completeBeforeMs }));
      };
      for await (const record of sourceReader.readTraces(period, onProgress))
        await batcher.add(record, () => undefined);
    }
    // These do not count as losses, because a store without a limit would have returned the same results.
    for (const gap of sourceReader.suspectedGaps)
      this.#warn(
        `Warning: ${name} ${gap}. If it limits searches to that many traces, raise the limit and import again.`,
      );
  }

  #markResumed({ hasLosses = false, sourceTenant }: Checkpoint<object>): void {
    if (sourceTenant !== undefined) this.#checkSourceTenants([sourceTenant]);
    this.#isResumed = true;
    this.#previousRunHadLosses ||= hasLosses;
  }

  #createCheckpoint<Position extends object>(position: Position): Checkpoint<Position> {
    return {
      ...position,
      hasLosses: this.#hasLosses,
      ...(this.#sourceTenant !== undefined && { sourceTenant: this.#sourceTenant }),
    };
  }

  /**
   * An import writes to one tenant. Throws CommandError if it would merge tenants, or change one without `--tenant`.
   */
  #checkSourceTenants(tenants: Iterable<string>): void {
    for (const tenant of tenants) {
      const firstTenant = (this.#sourceTenant ??= tenant);
      const name = sanitizeForTerminal(tenant);
      if (tenant !== firstTenant)
        throw new CommandError(
          `the import stopped, because it would merge the tenants "${sanitizeForTerminal(firstTenant)}" and "${name}": save and import the traces of each tenant separately, with --tenant`,
        );
      if (tenant !== defaultTenant && tenant !== this.#targetTenant.name && !this.#targetTenant.isExplicit)
        throw new CommandError(
          `the spans belong to tenant "${name}": pass --tenant ${name} to import them into the same tenant, or specify a different tenant`,
        );
    }
  }

  get #hasLosses(): boolean {
    const { traces, logs } = this.#sender.rejectedCounts;
    return this.#previousRunHadLosses || this.#problemCount + traces.size + logs.size > 0;
  }

  /** Saves the checkpoints and exits. Called on a signal. */
  stop(): void {
    this.saveCheckpoints();
    this.#warn('Interrupted. Run the same command again to resume.');
    process.exit(130);
  }

  saveCheckpoints(): void {
    this.#bar.clear();
    for (const checkpointFile of this.#checkpointFiles) checkpointFile.write();
  }

  /** Removes the checkpoints, and reports what was sent and what was skipped. */
  finish(): void {
    this.#bar.clear();
    for (const checkpointFile of this.#checkpointFiles) checkpointFile.remove();
    const { acknowledgedCounts: counted, traceCountText, rejectedCounts } = this.#sender;
    const logsText = counted.logs === 0 ? '' : ` and ${pluralize(counted.logs, 'log record')}`;
    const resumeNote = this.#isResumed ? ' The rest had been sent before the import was interrupted.' : '';
    process.stdout.write(
      counted.traces + counted.logs === 0
        ? `Nothing was sent to ${this.#url}.${resumeNote}\n`
        : `Sent ${pluralize(counted.traces, 'span')}${logsText} from ${traceCountText} to ${this.#url}.${resumeNote}\n`,
    );
    if (this.#sourceReader !== null) {
      const { name, counts, tenant } = this.#sourceReader;
      const skippedCount = counts.missing + this.#unreadableRecordCount;
      process.stdout.write(
        `Found ${pluralize(counts.found, 'trace')} in ${name}: ${formatCount(counts.found - skippedCount)} imported, ${formatCount(skippedCount)} skipped.\n`,
      );
      if (tenant !== null)
        process.stdout.write(`Only tenant "${sanitizeForTerminal(tenant)}" of the source was imported.\n`);
    }
    if (this.#previousRunHadLosses)
      process.stdout.write(
        'The interrupted import skipped some data. Run the command again to retry everything and list what is missing.\n',
      );
    for (const [warning, spanCount] of this.#warningCounts)
      process.stdout.write(`Warning: ${pluralize(spanCount, 'span')} had ${warning}.\n`);
    for (const [warning, count] of this.#logWarningCounts)
      process.stdout.write(`Warning: ${pluralize(count, 'log export')} had an invalid value (${warning}).\n`);
    for (const signal of ['traces', 'logs'] as const)
      for (const [reason, count] of rejectedCounts[signal])
        process.stdout.write(
          `Rejected: ${pluralize(count, itemNames[signal])}, because ${sanitizeForTerminal(reason)}.\n`,
        );
    if (rejectedCounts.logs.size > 0) process.stdout.write('To import only spans, pass --logs off.\n');
    for (const [signal, exportCount] of this.#otherSignalCounts)
      process.stdout.write(
        `Skipped: ${pluralize(exportCount, 'export')} with ${signal}. This command imports only the spans and log records of traces.\n`,
      );
    if (this.#hasLosses) process.exitCode = 1;
  }

  #openCheckpointFile<State extends object>(source: string): CheckpointFile<State> {
    const checkpointFile = new CheckpointFile<State>(
      source,
      this.#clusterId && qualifyWithTenant(this.#clusterId, this.#targetTenant.name),
    );
    this.#checkpointFiles.push(checkpointFile);
    return checkpointFile;
  }

  async #send(
    records: readonly InputRecord[],
    reportProblem: (location: string, problem: string) => void,
    onAcknowledged: () => void,
  ): Promise<void> {
    const translatedBatches: TranslatedRecords[] = [];
    try {
      translatedBatches.push(translateRecords(records));
    } catch (error) {
      if (!(error instanceof RecordError)) throw error;
      // Retry the records individually, to find the invalid ones.
      for (const record of records) {
        try {
          translatedBatches.push(translateRecords([record]));
        } catch (reason) {
          if (!(reason instanceof RecordError)) throw reason;
          this.#unreadableRecordCount += 1;
          reportProblem(record.location, reason.message);
        }
      }
    }
    for (const { rejected, otherSignalCounts, warnings, truncatedTraceIds, tenants } of translatedBatches) {
      this.#checkSourceTenants(tenants);
      for (const traceId of truncatedTraceIds)
        reportProblem(`trace ${traceId}`, 'Jaeger truncated this trace, so part of it is missing');
      for (const [warning, spans] of warnings) incrementCount(this.#warningCounts, warning, spans);
      for (const [reason, spans] of rejected) incrementCount(this.#sender.rejectedCounts.traces, reason, spans);
      for (const [signal, exportCount] of otherSignalCounts)
        incrementCount(this.#otherSignalCounts, signal, exportCount);
    }
    for (const { rejectedLogs, logWarnings } of this.#sendsLogs ? translatedBatches : []) {
      for (const [reason, count] of rejectedLogs) incrementCount(this.#sender.rejectedCounts.logs, reason, count);
      for (const [warning, count] of logWarnings) incrementCount(this.#logWarningCounts, warning, count);
    }
    await this.#sender.add(
      translatedBatches.flatMap(({ requests }) => requests),
      onAcknowledged,
    );
  }

  /** Returns a function that reports and counts the unreadable parts of a source. */
  #createProblemReporter(name: string): ((location: string, problem: string) => void) & { readonly count: number } {
    const report = (location: string, problem: string): void => {
      this.#problemCount += 1;
      report.count += 1;
      if (report.count <= maxReportedProblems)
        this.#warn(location === '' ? `${name} ${problem}.` : `${name}, ${location}: ${problem}.`);
      else if (report.count === maxReportedProblems + 1)
        this.#warn(`${name} has more invalid records, which are skipped without further warnings.`);
    };
    report.count = 0;
    return report;
  }

  #warn(message: string): void {
    this.#bar.clear();
    process.stderr.write(`${sanitizeForTerminal(message)}\n`);
  }

  #reportRetry(reason: string): void {
    const nowMs = performance.now();
    if (nowMs - this.#retryReportedAtMs < 30_000) return;
    this.#retryReportedAtMs = nowMs;
    this.#warn(`${reason.replace(/\.$/, '')}; retrying automatically`);
  }

  #showProgress(label: string, done: number, total: number): void {
    const text = `${pluralize(this.#sender.acknowledgedCounts.traces, 'span')} sent: ${sanitizeForTerminal(label)}`;
    if (total > 0) this.#bar.show(text, done, total);
    else this.#bar.showStatus(text);
  }
}

async function* readChunks(path: string, onProgress: (bytes: number) => void): AsyncGenerator<Buffer, void, undefined> {
  let bytesRead = 0;
  const stream = path === '-' ? process.stdin : createReadStream(path, { highWaterMark: chunkBytes });
  for await (const chunk of stream as AsyncIterable<Buffer>) {
    yield chunk;
    onProgress((bytesRead += chunk.length));
  }
}

/** Adds the tenant to a checkpoint's name. The default tenant is omitted, as in releases without tenants. */
const qualifyWithTenant = (name: string, tenant: string | null): string =>
  tenant === null || tenant === defaultTenant ? name : `${name} ${tenant}`;

/** Batches small records of the same format. */
class RecordBatcher {
  readonly #send: (records: readonly InputRecord[], onAcknowledged: () => void) => Promise<void>;
  #records: InputRecord[] = [];
  #bytes = 0;
  #onAcknowledged = (): void => undefined;

  constructor(send: (records: readonly InputRecord[], onAcknowledged: () => void) => Promise<void>) {
    this.#send = send;
  }

  /**
   * `onAcknowledged` is called once this record and all earlier ones are acknowledged. Only the last callback of a
   * batch runs.
   */
  async add(record: InputRecord, onAcknowledged: () => void): Promise<void> {
    if (this.#records[0]?.format !== record.format || this.#bytes + record.bytes.length > maxBatchBytes)
      await this.flush();
    this.#records.push(record);
    this.#bytes += record.bytes.length;
    this.#onAcknowledged = onAcknowledged;
  }

  async flush(): Promise<void> {
    const [records, onAcknowledged] = [this.#records, this.#onAcknowledged];
    this.#records = [];
    this.#bytes = 0;
    if (records.length > 0) await this.#send(records, onAcknowledged);
  }
}
