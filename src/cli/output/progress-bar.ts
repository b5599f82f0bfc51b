/**
 * A progress bar for long operations, shown only on terminals. It is written to stderr, so that stdout contains only
 * the result.
 */
import { performance } from 'node:perf_hooks';

const barColumns = 30;
const redrawIntervalMs = 100;

export class ProgressBar {
  readonly #stream = process.stderr;
  #drawnAtMs = -Infinity;

  show(label: string, done: number, total: number): void {
    const nowMs = performance.now();
    if (!this.#stream.isTTY || (nowMs - this.#drawnAtMs < redrawIntervalMs && done < total)) return;
    this.#drawnAtMs = nowMs;
    const fraction = total === 0 ? 1 : Math.min(1, done / total);
    const filledColumns = Math.round(fraction * barColumns);
    const bar = '█'.repeat(filledColumns) + '░'.repeat(barColumns - filledColumns);
    this.#stream.write(`\r\u001B[K${bar} ${Math.floor(fraction * 100)}%  ${label}`);
  }

  /** Shows a status line instead of a bar, for work whose total is unknown. */
  showStatus(text: string): void {
    if (this.#stream.isTTY) this.#stream.write(`\r\u001B[K${text}`);
  }

  /** Makes Ctrl-C erase the bar before it ends the process. Returns a function that removes the handler. */
  clearOnInterrupt(): () => void {
    const onInterrupt = (): void => {
      this.clear();
      process.kill(process.pid, 'SIGINT');
    };
    process.once('SIGINT', onInterrupt);
    return () => process.off('SIGINT', onInterrupt);
  }

  /** Erases the bar or status line. */
  clear(): void {
    if (this.#stream.isTTY) this.#stream.write('\r\u001B[K');
  }
}
