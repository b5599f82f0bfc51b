/** Shows the progress of a backup, a restore or a verification. */
import { ProgressBar } from '../output/progress-bar.ts';

const lineIntervalMs = 30_000;

/** A terminal gets a status line. Elsewhere, such as in a container's log, a long run prints a line periodically. */
export class BackupProgress {
  readonly #bar = new ProgressBar();
  readonly #timer: NodeJS.Timeout;
  #text = 'starting';

  constructor(writeLine = (text: string): void => void process.stderr.write(`${text}\n`)) {
    this.#timer = process.stderr.isTTY
      ? setInterval(() => this.#bar.showStatus(this.#text), 100)
      : setInterval(() => writeLine(this.#text), lineIntervalMs);
  }

  readonly show = (text: string): void => {
    this.#text = text;
  };

  /** Erases the status line until its next update. */
  clear(): void {
    this.#bar.clear();
  }

  stop(): void {
    clearInterval(this.#timer);
    this.clear();
  }
}
