/** One `quorate backup --every` process, which copies the survivor's log to a bucket on loopback for the whole run. */
import { allocatePort } from '../../src/cli/dev/local-ports.ts';
import { LocalProcess } from '../../src/cli/dev/local-process.ts';
import { type Deployment, rethrowAsTransient, retry, TransientError } from './deployment.ts';
import type { SoakRun } from './run.ts';
import { retentionMs } from './workload.ts';

export const bucketLocation = 's3://traces/backup';
/** Matches the backup errors that no kill or pause may cause. */
export const permanentBackupError = /corrupt|damaged|differs|have expired|internal/;
const intervalMs = 10_000;

interface BackupLogLine {
  readonly error?: string;
  readonly rewrittenFileCount?: number;
  readonly prunedFileCount?: number;
}

export class ContinuousBackup extends LocalProcess {
  readonly #deployment: Deployment;
  readonly #onFailure: (error: Error) => void;

  private constructor(run: SoakRun, metricsAddress: string, onFailure: (error: Error) => void) {
    const { deployment } = run;
    super({
      id: 'backup',
      grpc: '',
      http: metricsAddress,
      environment: deployment.commandEnvironment,
      onLine: (id, line) => {
        deployment.log(`${id} ${line}`);
        // Warnings are plain text.
        const fields = line.startsWith('{"level"') ? (JSON.parse(line) as BackupLogLine) : { error: line };
        if (permanentBackupError.test(fields.error ?? '')) onFailure(new Error(`the backup logged an error: ${line}`));
        run.count('bucket files rewritten by a purge', fields.rewrittenFileCount ?? 0);
        run.count('bucket files pruned', fields.prunedFileCount ?? 0);
      },
    });
    this.program = deployment.survivor.program;
    this.#deployment = deployment;
    this.#onFailure = onFailure;
  }

  static async start(run: SoakRun, onFailure: (error: Error) => void): Promise<ContinuousBackup> {
    const backup = new ContinuousBackup(run, `127.0.0.1:${await allocatePort()}`, onFailure);
    process.on('exit', () => backup.killWithoutWaiting());
    backup.spawn();
    return backup;
  }

  protected override get args(): readonly string[] {
    const flags = {
      url: this.#deployment.survivor.http,
      to: bucketLocation,
      every: `${intervalMs / 1_000}s`,
      keep: `${retentionMs / 1_000}s`,
      metrics: this.options.http,
    };
    return ['backup', ...Object.entries(flags).flatMap(([name, value]) => [`--${name}`, value])];
  }

  protected override onUnexpectedExit(exitStatus: string): void {
    this.#onFailure(new Error(`the continuous backup exited (${exitStatus}):\n${this.lastLines.join('\n')}`));
  }

  /** Resolves once a run that started after this call has finished copying, purging and pruning. */
  async waitForNextRun(): Promise<void> {
    const sinceMs = Date.now();
    await retry('a run of the continuous backup', async () => {
      const page = await fetch(`${this.http}/metrics`, { signal: AbortSignal.timeout(intervalMs) })
        .then((response) => response.text())
        .catch(rethrowAsTransient);
      const lastLine = this.lastLines.at(-1);
      if (!/^quorate_backup_gap 0$/m.test(page)) throw new Error(`the continuous backup has a gap: ${lastLine}`);
      const [, seconds = 0] = /^quorate_backup_last_success_timestamp_seconds (\S+)/m.exec(page) ?? [];
      if (Number(seconds) * 1_000 <= sinceMs) throw new TransientError(lastLine);
    });
  }
}
