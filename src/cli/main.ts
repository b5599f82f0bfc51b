/**
 * Parses the command line of `quorate`, and runs one command. An error is printed as one line on stderr, with exit code
 * 1. A node or gateway with an invalid setting exits with 78 instead, so that its supervisor can skip restarting it.
 */
import yargs, { type CommandModule } from 'yargs';
import { listVariableWarnings } from '../config/command-flags.ts';
import { ConfigError } from '../config/settings.ts';
import { archiveCommand } from './commands/archive/archive.ts';
import { backupCommand } from './commands/data/backup.ts';
import { certificatesCreate } from './commands/auth/certificates-create.ts';
import { checkpointCommand } from './commands/archive/checkpoint.ts';
import { clusterStatusCommand } from './commands/cluster/cluster-status.ts';
import { clusterAdd, clusterRemove, clusterReplace } from './commands/cluster/cluster-members.ts';
import { CommandError, escapeArguments, printWarning } from './command.ts';
import { clusterMode } from './commands/cluster/cluster-mode.ts';
import { clusterOkToStop } from './commands/cluster/cluster-ok-to-stop.ts';
import { clusterSyncCells } from './commands/cluster/cluster-sync-cells.ts';
import { clusterTransfer } from './commands/cluster/cluster-transfer.ts';
import { alertList, alertTest } from './commands/trace/alert.ts';
import { deletionsCommand } from './commands/trace/deletions.ts';
import { devCommand } from './commands/server/dev.ts';
import { exportCommand } from './commands/data/export.ts';
import { gatewayCommand } from './commands/server/gateway.ts';
import { importCommand } from './commands/data/import.ts';
import { loginCommand, logoutCommand } from './commands/auth/login.ts';
import { registerCredentialFlags } from './client/credentials.ts';
import { proofVerify } from './commands/archive/proof-verify.ts';
import { readyCommand } from './commands/cluster/ready.ts';
import { recoverCommand } from './commands/data/recover.ts';
import { reindexCommand } from './commands/data/reindex.ts';
import { restoreCommand } from './commands/data/restore.ts';
import { servicesCommand } from './commands/trace/services.ts';
import { startCommand } from './commands/server/start.ts';
import { tokenCreate } from './commands/auth/token-create.ts';
import { traceDelete } from './commands/trace/trace-delete.ts';
import { traceGet } from './commands/trace/trace-get.ts';
import { traceHold, traceHolds, traceRelease } from './commands/trace/trace-hold.ts';
import { traceProve } from './commands/trace/trace-prove.ts';
import { traceAggregate } from './commands/trace/trace-aggregate.ts';
import { traceSearch } from './commands/trace/trace-search.ts';
import { traceTail } from './commands/trace/trace-tail.ts';
import { verifyCommand } from './commands/data/verify.ts';
import { version } from '../common/version.ts';
import { tenantsCommand } from './commands/trace/tenants.ts';

/** Methods of yargs that are missing from its type declarations. */
declare module 'yargs' {
  interface Argv {
    usageConfiguration(settings: { readonly 'hide-types': boolean }): Argv;
    getInternalMethods(): { getUsageInstance(): { cacheHelpMessage(): void } };
    updateStrings(messages: Readonly<Record<string, string | { readonly one: string; readonly other: string }>>): Argv;
  }
}

const toPluralForms = (message: string) => ({ one: message, other: message });

const traceCommands = [
  traceSearch,
  traceAggregate,
  traceTail,
  traceGet,
  traceDelete,
  traceHold,
  traceRelease,
  traceHolds,
  traceProve,
];
const clusterCommands = [
  clusterStatusCommand,
  clusterMode,
  clusterTransfer,
  clusterOkToStop,
  clusterAdd,
  clusterReplace,
  clusterRemove,
  clusterSyncCells,
];
const listCommandNames = (commands: readonly CommandModule[]): string[] =>
  commands.map(({ command }) => String(command).replace(/ .*/, ''));

/** Defines a command that only groups subcommands. `hint` is shown if the subcommand is missing. */
const defineGroup = (
  command: string,
  describe: string,
  subcommands: readonly CommandModule[],
  hint: string,
): CommandModule => ({
  command,
  describe,
  builder: (parser) => {
    for (const subcommand of subcommands) parser.command(subcommand);
    return parser.demandCommand(1, `a subcommand is required: ${hint}`).strictCommands();
  },
  handler: () => undefined,
});

/** The first word of the command, once the arguments have been parsed. */
let commandName: unknown;

const parser = yargs(escapeArguments(process.argv.slice(2)))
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
  .command(devCommand)
  .command(startCommand)
  .command(gatewayCommand)
  .command(readyCommand)
  .command(
    defineGroup(
      'trace',
      'Search, show and delete traces, and manage legal holds and proofs',
      traceCommands,
      'run `quorate trace search` to find traces, or `quorate trace get TRACE_ID` to show one',
    ),
  )
  .command(
    defineGroup(
      'alert',
      'List and test alert rules',
      [alertList, alertTest],
      'run `quorate alert list`, or `quorate alert test FILE`',
    ),
  )
  .command(deletionsCommand)
  .command(tenantsCommand)
  .command(servicesCommand)
  .command(
    defineGroup(
      'cluster',
      'Inspect and manage a cluster',
      clusterCommands,
      `use ${new Intl.ListFormat('en-GB', { type: 'disjunction' }).format(listCommandNames(clusterCommands))} (see \`quorate cluster --help\`)`,
    ),
  )
  .command(loginCommand)
  .command(logoutCommand)
  .command(
    defineGroup(
      'token',
      'Create tokens for the --auth file',
      [tokenCreate],
      'run `quorate token create NAME --roles ROLE,...` to create a token',
    ),
  )
  .command(
    defineGroup(
      'certificates',
      'Create TLS certificates',
      [certificatesCreate],
      'run `quorate certificates create --ca DIR --node ID=HOST,...` to create certificates',
    ),
  )
  .command(verifyCommand)
  .command(reindexCommand)
  .command(recoverCommand)
  .command(exportCommand)
  .command(importCommand)
  .command(archiveCommand)
  .command(checkpointCommand)
  .command(
    defineGroup(
      'proof',
      'Verify trace proofs offline',
      [proofVerify],
      'run `quorate proof verify FILE --checkpoint FILE` to verify a proof',
    ),
  )
  .command(backupCommand)
  .command(restoreCommand)
  .demandCommand(1, 'a command is required: run `quorate --help` to list them')
  .middleware((argv) => {
    [commandName] = argv._;
    registerCredentialFlags(argv);
  })
  .strictCommands()
  .recommendCommands()
  .epilogue(
    'Run `quorate COMMAND --help` for details of a command and its flags.\n' +
      'Every flag can also be set as an environment variable, such as QUORATE_LOG_LEVEL for --log-level.',
  )
  .wrap(Math.min(120, process.stdout.columns ?? 100))
  .fail(false);

// yargs renders the help page of every command that it runs, in case the command fails. That costs a sixth of the
// startup CPU time, and errors here never include the help.
parser.getInternalMethods().getUsageInstance().cacheHelpMessage = () => undefined;

// There is no default command: `quorate` is also the client, and an omitted argument must not create a store.
if (process.argv.length <= 2) {
  process.stderr.write(`quorate dev       run a local three-node cluster with the web UI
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

/**
 * Returns the full form of an abbreviated command (`cluster status` for `status`, `trace get ID` for `trace ID`), or
 * null.
 */
function suggestFullCommand([first = '', second = '']: readonly string[]): string | null {
  if (first === 'trace' && /^[\da-f]{16,32}$/i.test(second)) return `trace get ${second}`;
  if (listCommandNames(clusterCommands).includes(first)) return `cluster ${first}`;
  return listCommandNames(traceCommands).includes(first) ? `trace ${first}` : null;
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
