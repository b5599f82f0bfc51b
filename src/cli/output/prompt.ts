/** Prompts for input on a terminal. */
import { createInterface } from 'node:readline';

/** Reads one line, trimmed and in lowercase. Returns null after Ctrl-C or Ctrl-D. */
export function promptUser(question: string): Promise<string | null> {
  const { promise, resolve } = Promise.withResolvers<string | null>();
  const terminal = createInterface({ input: process.stdin, output: process.stdout });
  terminal.once('close', () => {
    process.stdout.write('\n');
    resolve(null);
  });
  terminal.question(question, (answer) => {
    resolve(answer.trim().toLowerCase());
    terminal.close();
  });
  return promise;
}
