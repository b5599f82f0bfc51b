/** Runs a command that does not exit by itself. */
import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { onTestFinished } from 'vitest';
import { createCleanEnvironment, quorateExecutable } from './run-quorate.ts';

/** Returns a function that reads the output so far. The command is killed when the test ends. */
export function startCommand(args: readonly string[], environment: Record<string, string> = {}): () => string {
  const command = spawn(quorateExecutable, args, { env: { ...createCleanEnvironment(), ...environment } });
  const exited = once(command, 'close');
  onTestFinished(async () => {
    command.kill('SIGKILL');
    await exited;
  });
  let output = '';
  for (const stream of [command.stdout, command.stderr]) stream.on('data', (text) => (output += String(text)));
  return () => output;
}
