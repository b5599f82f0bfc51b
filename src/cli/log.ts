/**
 * Creates the logger of a node, which writes JSON lines, or readable lines on a terminal. Writes are asynchronous, and
 * are flushed at exit.
 */
import { pino } from 'pino';
import type { Logger } from 'pino';
import pretty from 'pino-pretty';
import { getTraceLogFields } from '../api/self-traces/request-span.ts';
import type { LogLevel } from '../config/node-flags.ts';
import { shouldUseColor } from './output/terminal-text.ts';
import { StdoutWriter } from './stdout-writer.ts';

export type { Logger } from 'pino';

const prettyOptions = { translateTime: 'SYS:HH:MM:ss.l', ignore: 'pid,hostname,node', singleLine: true } as const;

/**
 * Logs to stdout. Every line has `id` in the field `node`, and lines of a traced request also have its trace and span
 * IDs.
 */
export function createLogger(options: { readonly id: string; readonly level: LogLevel }): Logger {
  const settings = { level: options.level, base: { node: options.id }, mixin: () => getTraceLogFields() };
  const writer = new StdoutWriter();
  process.once('exit', () => writer.flushSync());
  if (!process.stdout.isTTY) return pino(settings, writer);
  const format = pretty.prettyFactory({ ...prettyOptions, colorize: shouldUseColor(process.stdout) });
  return pino(settings, { write: (line: string) => writer.write(format(line)) });
}

/** Returns a function that formats a JSON log line for a terminal, and passes other text through. */
export function createLinePrettifier(color: boolean): (line: string) => string {
  const format = pretty.prettyFactory({ ...prettyOptions, colorize: color });
  return (line) => (line.startsWith('{') ? format(line).trimEnd() : line);
}
