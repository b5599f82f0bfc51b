/**
 * Parses the command line of `quorate`, and runs one command. An error is printed as one line on stderr, with exit code
 * 1. A node or gateway with an invalid setting exits with 78 instead, so that its supervisor can skip restarting it.
 */
import yargs from 'yargs';
import { ConfigError } from '../config/settings.ts';
import { CommandError, escapeArguments, printWarning } from './command.ts';
import { commandNames, commands, formatCommandList, suggestFullCommand } from './command-tree.ts';
import { expandHelpArguments } from './commands/help/help.ts';
import { registerCredentialFlags } from './client/credentials.ts';
import { version } from '../common/version.ts';
import { isBooleanFlag, listVariableWarnings, rejectDoubtfulVariables } from './known-settings.ts';

/** Methods of yargs that are missing from its type declarations. */
declare module 'yargs' {
  interface Argv {
    usageConfiguration(settings: { readonly 'hide-types': boolean }): Argv;
    getInternalMethods(): { getUsageInstance(): { cacheHelpMessage(): void; getCommands(): unknown[] } };
    updateStrings(messages: Readonly<Record<string, string | { readonly one: string; readonly other: string }>>): Argv;
  }
}

const toPluralForms = (message: string) => ({ one: message, other: message });

/** The first word of the command, once the arguments have been parsed. */
let commandName: unknown;

const parser = yargs(escapeArguments(expandHelpArguments(process.argv.slice(2), commandNames), isBooleanFlag))
  .scriptName('quorate')
  // Otherwise yargs reports the version of the enclosing project.
  .version(version)
  .usage('$0 <command>\n\nA consistent trace store for OpenTelemetry, replicated with Raft.')
  .parserConfiguration({
    'boolean-negation': false,
    'camel-case-expansion': false,
    'dot-notation': false,
    'duplicate-arguments-array': true,
    'parse-numbers': false,
    'parse-positional-numbers': false,
  })
  .locale('en')
  .updateStrings({
    'Did you mean %s?': 'unknown command: did you mean %s?',
    'Not enough non-option arguments: got %s, need at least %s': toPluralForms(
      'missing argument (got %s, expected %s): see --help for usage',
    ),
    'Unknown command: %s': toPluralForms('unknown command or argument %s: see --help for usage'),
  })
  .usageConfiguration({ 'hide-types': true })
  .demandCommand(1, 'a command is required: run `quorate --help` to list them')
  .middleware((argv) => {
    [commandName] = argv._;
    rejectDoubtfulVariables(process.env, commandName);
    registerCredentialFlags(argv);
  })
  .strictCommands()
  .recommendCommands()
  .epilogue(
    `${formatCommandList()}\n\n` +
      'Run `quorate help COMMAND` for details of a command and its flags.\n' +
      'Run `quorate docs` to read the manual, or open /ui/docs/ on any node to search it.\n' +
      'Every flag can also be set as an environment variable, such as QUORATE_LOG_LEVEL for --log-level.',
  )
  .wrap(Math.min(120, process.stdout.columns ?? 100))
  .fail(false);
for (const command of commands) parser.command(command);
// yargs cannot group commands, so the epilogue replaces its list.
parser.getInternalMethods().getUsageInstance().getCommands().splice(0);

// yargs renders the help page of every command that it runs, in case the command fails. That costs a sixth of the
// startup CPU time, and errors here never include the help.
parser.getInternalMethods().getUsageInstance().cacheHelpMessage = () => undefined;

// There is no default command: `quorate` is also the client, and an omitted argument must not create a store.
if (process.argv.length <= 2) {
  process.stderr.write(`quorate dev       run a local three-node cluster with the web UI
quorate init      create the settings of a secured cluster
quorate start     run one node of a cluster
quorate --help    list all commands
`);
  process.exit(1);
}

for (const warning of listVariableWarnings(process.env, process.argv[2])) printWarning(warning);
try {
  const suggestion = suggestFullCommand(process.argv.slice(2));
  if (suggestion !== null) throw new CommandError(`unknown command: did you mean \`quorate ${suggestion}\`?`);
  await parser.parseAsync();
} catch (error) {
  process.stderr.write(`${formatError(error)}\n`);
  // Exit explicitly, because the open sockets or files of a partly started node would keep the process alive.
  process.exit(isServerConfigError(error) ? 78 : 1);
}

/** Whether a restart would fail in the same way, which calls for exit code 78 (EX_CONFIG in sysexits.h). */
function isServerConfigError(error: unknown): boolean {
  return error instanceof ConfigError && (commandName === 'start' || commandName === 'gateway');
}

/** Formats an operator error as one line, but keeps the stack trace of a bug. */
function formatError(error: unknown): string {
  if (!(error instanceof Error)) return String(error);
  const isBug = error instanceof TypeError || error instanceof ReferenceError || error instanceof RangeError;
  return isBug ? (error.stack ?? error.message) : error.message.replaceAll(/\s*\n\s*/g, ' ');
}
