/** What all commands share: flags made from the tables of src/config/, and errors of one sentence. */
import type { CommandModule, Options } from 'yargs';
import { type ResolvedSettings, isBooleanFlag, readCommandSettings } from '../config/command-flags.ts';
import { ConfigError, type Setting, type Settings } from '../config/settings.ts';
import { manualPage } from '../common/program-files.ts';

/** An error that the operator can correct, in one sentence. It is printed without a stack, and the exit code is 1. */
export class CommandError extends Error {
  override readonly name = 'CommandError';
}

/** Whether the sentence of this error already says what to do. */
export const isForOperator = (error: unknown): boolean => error instanceof CommandError || error instanceof ConfigError;

type Words = Readonly<Record<string, unknown>>;

interface Command<Table extends Settings> {
  /** Its name and its arguments, for example `remove <id>`. */
  readonly command: string;
  readonly describe: string;
  /** What each argument is. */
  readonly args?: Readonly<Record<string, string>>;
  readonly settings: Table;
  /** Flags without an effect, which are not shown. */
  readonly ignored?: readonly string[];
  /** Command lines, each with a remark or ''. */
  readonly examples?: Readonly<Record<string, string>>;
  readonly epilogue?: string;
  readonly below?: readonly CommandModule[];
  readonly run: (settings: ResolvedSettings<Table>, argv: Words) => Promise<void> | void;
}

/** A command for yargs. `run` gets the value of each flag in `settings`. */
export function command<Table extends Settings>(own: Command<Table>): CommandModule {
  const { args = {}, settings, ignored = [], examples = {}, epilogue = '', below = [] } = own;
  return {
    command: own.command,
    describe: own.describe,
    builder: (parser) => {
      for (const one of below) parser.command(one);
      for (const [name, describe] of Object.entries(args)) parser.positional(name, { type: 'string', describe });
      for (const [line, remark] of Object.entries(examples)) parser.example(line, remark);
      return parser.options(optionsOf(settings)).epilogue(epilogue);
    },
    handler: (argv) => {
      const flags = flagsOf(argv, [...Object.keys(args), ...ignored]);
      return own.run(readCommandSettings(settings, { flags, environment: process.env }), argv);
    },
  };
}

/** yargs options for a table of settings. Values stay text, because src/config/settings.ts checks them. */
export function optionsOf(table: Settings): Record<string, Options> {
  return Object.fromEntries(
    Object.entries(table).map(([name, setting]) => {
      const { placeholder, description } = setting;
      // The descriptions are also in docs/, where they link to pages beside them.
      const text = description.replaceAll(/\b([a-z-]+)\.md\b/g, (_, page: string) => manualPage(page));
      const shown = `${placeholder}  ${text} ${defaultOf(setting)}`;
      // A command below this one, such as `backup verify`, does not have these flags.
      return [name, { type: 'string', description: shown.trim(), global: false }];
    }),
  );
}

function defaultOf({ placeholder, default: text = '<required>' }: Setting<unknown>): string {
  if (text === '<none>' || placeholder === '') return '';
  const words = /^<(.*)>$/.exec(text)?.[1] ?? text;
  return words.startsWith('required') ? `(${words})` : `(default: ${words})`;
}

/** A minus sign (U+2212) in place of a hyphen. */
const minus = '\u2212';

/**
 * The words of a command line as yargs may see them. In a query, `-service:cart` is a word, but yargs would read it as a
 * flag, and drop a lone `-`. No command has flags with one hyphen. `--yes` becomes `--yes=`, because yargs would give it the word after it.
 */
export const withoutHyphens = (words: readonly string[]): string[] =>
  words.map((word, at) => {
    if (/^-(?!-)/.test(word)) return minus + word.slice(1);
    return isBooleanFlag(word, words[0]) && !words.slice(0, at).includes('--') ? `${word}=` : word;
  });

const withHyphen = (word: string): string => (word.startsWith(minus) ? `-${word.slice(1)}` : word);

/**
 * The flags the user gave, without what yargs adds and without positional arguments. Of a flag that is given twice, the
 * last value counts.
 */
export function flagsOf(argv: Words, positional: readonly string[] = []): Words {
  const ignored = new Set(['_', '$0', 'help', 'version', ...positional]);
  const given = Object.entries(argv).filter(([name, value]) => !ignored.has(name) && value !== undefined);
  return Object.fromEntries(
    given.map(([name, value]) => {
      const last: unknown = Array.isArray(value) ? value.at(-1) : value;
      return [name, typeof last === 'string' ? withHyphen(last) : last];
    }),
  );
}

/** All words of the argument `name`, and those after `--`, as the user wrote them. The command has `commandWords` itself. */
export function wordsOf(argv: Words, name: string, commandWords = 2): string[] {
  const [given = [], all = []] = [argv[name], argv['_']] as (string[] | undefined)[];
  return [...given, ...all.slice(commandWords)].map(withHyphen);
}
