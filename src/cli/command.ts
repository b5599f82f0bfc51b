/**
 * The framework shared by all commands: yargs options generated from their tables of settings, and one-line errors.
 */
import type { CommandModule, Options } from 'yargs';
import { BackupError } from '../backup/backup-error.ts';
import { type ResolvedSettings, readCommandSettings } from '../config/command-flags.ts';
import { ConfigError, type Setting, type Settings } from '../config/settings.ts';

/** An error that the operator can correct. It is printed without a stack trace, and the exit code is 1. */
export class CommandError extends Error {
  override readonly name = 'CommandError';
}

/** Whether the error's message is already written for the operator. */
export const isOperatorError = (error: unknown): boolean =>
  error instanceof CommandError || error instanceof BackupError || error instanceof ConfigError;

type Argv = Readonly<Record<string, unknown>>;

export interface Command extends CommandModule {
  /** The settings of the command and of all its subcommands. */
  readonly settingTables: readonly Settings[];
}

export interface CommandDefinition<Table extends Settings, Values = ResolvedSettings<Table>> {
  /** The command's name and positional arguments, for example `remove <id>`. */
  readonly command: string;
  readonly describe: string;
  /** The help text of each positional argument. */
  readonly args?: Readonly<Record<string, string>>;
  readonly settings: Table;
  /** Flags that are accepted, but have no effect and are not shown in the help. */
  readonly ignoredFlags?: readonly string[];
  /** Example command lines, each mapped to a remark or ''. */
  readonly examples?: Readonly<Record<string, string>>;
  readonly epilogue?: string;
  readonly subcommands?: readonly Command[];
  readonly run: (settings: Values, argv: Argv) => Promise<void> | void;
}

/** Creates a yargs command whose `run` receives the resolved values of its `settings`. */
export function defineCommand<Table extends Settings>(definition: CommandDefinition<Table>): Command {
  const { args = {}, settings, ignoredFlags = [], examples = {}, epilogue = '', subcommands = [] } = definition;
  return {
    command: definition.command,
    describe: definition.describe,
    settingTables: [settings, ...subcommands.flatMap(({ settingTables }) => settingTables)],
    builder: (parser) => {
      for (const subcommand of subcommands) parser.command(subcommand);
      for (const [name, describe] of Object.entries(args)) parser.positional(name, { type: 'string', describe });
      // In two columns, a long command would wrap around its description and could not be copied.
      for (const [line, remark] of Object.entries(examples))
        parser.example(remark === '' ? line : `# ${remark}\n${line}`, '');
      return parser.options(toYargsOptions(settings)).epilogue(epilogue);
    },
    handler: (argv) => {
      rejectExtraArguments(definition.command, argv);
      const flags = extractFlags(argv, [...Object.keys(args), ...ignoredFlags]);
      return definition.run(
        readCommandSettings(settings, { flags, environment: process.env, warn: printWarning }),
        argv,
      );
    },
  };
}

/** yargs does not check the arguments after `--`, so a command that is not variadic would silently ignore them. */
export function rejectExtraArguments(command: string, argv: Argv): void {
  if (command.includes('..')) return;
  const [name = ''] = command.split(' ');
  const words = argv['_'] as readonly (string | number)[];
  const extra = words.at(words.indexOf(name) + 1);
  if (extra !== undefined)
    throw new ConfigError(`unexpected argument ${JSON.stringify(unescapeArgument(String(extra)))} after --`);
}

/** Refers to a page of the manual in a help text. Unlike a path, the command also works for the container image. */
export const formatDocsCommand = (page: string): string => `\`quorate docs ${page}\``;

/** Converts a settings table to yargs options. Values remain strings, because src/config/settings.ts validates them. */
export function toYargsOptions(table: Settings): Record<string, Options> {
  return Object.fromEntries(
    Object.entries(table).map(([name, setting]) => {
      const { placeholder, description } = setting;
      // The descriptions also appear in docs/, where page names are relative links.
      const text = description.replaceAll(/\b([a-z-]+)\.md\b/g, (_, page: string) => formatDocsCommand(page));
      const help = `${placeholder}  ${text} ${formatDefault(setting)}`;
      // Not global, so that a subcommand such as `backup verify` does not inherit the flags.
      return [name, { type: 'string', description: help.trim(), global: false }];
    }),
  );
}

function formatDefault({ placeholder, default: text = '<required>' }: Setting<unknown>): string {
  if (text === '<none>' || placeholder === '') return '';
  const defaultText = /^<(.*)>$/.exec(text)?.[1] ?? text;
  return defaultText.startsWith('required') ? `(${defaultText})` : `(default: ${defaultText})`;
}

/** The Unicode minus sign (U+2212), which stands in for a leading hyphen. */
const unicodeMinus = '\u2212';

/**
 * Escapes arguments for yargs. A leading single hyphen is replaced, because yargs would parse the query term
 * `-service:cart` as a flag, and drop a lone `-`. No command has single-hyphen flags. `--yes` becomes `--yes=`, because
 * yargs would consume the next argument as its value. `--redact="a","b"` is split in two, because yargs would remove the
 * first and last quote.
 */
export const escapeArguments = (
  args: readonly string[],
  isBooleanFlag: (argument: string, command: string | undefined) => boolean,
): string[] =>
  args.flatMap((arg, index) => {
    if (/^-(?!-)/.test(arg)) return unicodeMinus + arg.slice(1);
    if (args.slice(0, index).includes('--')) return arg;
    if (isBooleanFlag(arg, args[0])) return `${arg}=`;
    return /^(--[\w-]+)=((["']).*\3.*\3)$/s.exec(arg)?.slice(1, 3) ?? arg;
  });

const unescapeArgument = (arg: string): string => (arg.startsWith(unicodeMinus) ? `-${arg.slice(1)}` : arg);

/**
 * Returns the flags that the user passed, without positional arguments or the keys that yargs adds. A repeated flag has
 * an array of values.
 */
export function extractFlags(argv: Argv, positionalNames: readonly string[] = []): Argv {
  const ignoredKeys = new Set(['_', '$0', 'help', 'version', ...positionalNames]);
  const flags = Object.entries(argv).filter(([name, value]) => !ignoredKeys.has(name) && value !== undefined);
  return Object.fromEntries(flags.map(([name, value]) => [name, unescapeFlagValue(value)]));
}

function unescapeFlagValue(value: unknown): unknown {
  if (Array.isArray(value)) return value.map(unescapeFlagValue);
  return typeof value === 'string' ? unescapeArgument(value) : value;
}

/** Writes to stderr even for a server, so that the warning precedes any error and no log level hides it. */
export function printWarning(message: string): void {
  process.stderr.write(`Warning: ${message}\n`);
}

/**
 * Returns the values of the variadic argument `name`, followed by the arguments after `--`, as the user typed them.
 * `commandDepth` is the number of words in the command's name.
 */
export function getArgumentValues(argv: Argv, name: string, commandDepth = 2): string[] {
  const [values = [], positionals = []] = [argv[name], argv['_']] as (string[] | undefined)[];
  return [...values, ...positionals.slice(commandDepth)].map(unescapeArgument);
}
