/**
 * `quorate`: reads the command line and runs one command. Every error is one sentence on stderr, with exit code 1. Only a node
 * or a gateway with a wrong setting ends with 78, so that its supervisor need not try again.
 */
import yargs, { type CommandModule } from 'yargs';
import { listVariableWarnings } from '../config/command-flags.ts';
import { ConfigError } from '../config/settings.ts';
import { archive } from './commands/archive/archive.ts';
import { backup } from './commands/data/backup.ts';
import { certificatesCreate } from './commands/auth/certificates-create.ts';
import { checkpoint } from './commands/archive/checkpoint.ts';
import { clusterStatus } from './commands/cluster/cluster-status.ts';
import { clusterAdd, clusterRemove, clusterReplace } from './commands/cluster/cluster-members.ts';
import { CommandError, withoutHyphens } from './command.ts';
import { clusterMode } from './commands/cluster/cluster-mode.ts';
import { clusterOkToStop } from './commands/cluster/cluster-ok-to-stop.ts';
import { clusterTransfer } from './commands/cluster/cluster-transfer.ts';
import { deletions } from './commands/trace/deletions.ts';
import { dev } from './commands/server/dev.ts';
import { exportSpans } from './commands/data/export.ts';
import { gateway } from './commands/server/gateway.ts';
import { importTraces } from './commands/data/import.ts';
import { login, logout } from './commands/auth/login.ts';
import { noteNodeAccess } from './client/node-access.ts';
import { proofVerify } from './commands/archive/proof-verify.ts';
import { ready } from './commands/cluster/ready.ts';
import { recover } from './commands/data/recover.ts';
import { reindex } from './commands/data/reindex.ts';
import { restore } from './commands/data/restore.ts';
import { services } from './commands/trace/services.ts';
import { start } from './commands/server/start.ts';
import { tokenCreate } from './commands/auth/token-create.ts';
import { traceDelete } from './commands/trace/trace-delete.ts';
import { traceGet } from './commands/trace/trace-get.ts';
import { traceHold, traceHolds, traceRelease } from './commands/trace/trace-hold.ts';
import { traceProve } from './commands/trace/trace-prove.ts';
import { traceSearch } from './commands/trace/trace-search.ts';
import { traceTail } from './commands/trace/trace-tail.ts';
import { verify } from './commands/data/verify.ts';
import { version } from '../common/version.ts';

/** Methods of yargs that its types lack. */
declare module 'yargs' {
  interface Argv {
    usageConfiguration(settings: { readonly 'hide-types': boolean }): Argv;
    getInternalMethods(): { getUsageInstance(): { cacheHelpMessage(): void } };
    updateStrings(sentences: Readonly<Record<string, string | { readonly one: string; readonly other: string }>>): Argv;
  }
}

const inBothNumbers = (message: string) => ({ one: message, other: message });

const traceCommands = [traceSearch, traceTail, traceGet, traceDelete, traceHold, traceRelease, traceHolds, traceProve];
const clusterCommands = [
  clusterStatus,
  clusterMode,
  clusterTransfer,
  clusterOkToStop,
  clusterAdd,
  clusterReplace,
  clusterRemove,
];
const namesOf = (commands: readonly CommandModule[]): string[] =>
  commands.map(({ command }) => String(command).replace(/ .*/, ''));

/** Commands with a word in front. `advice` is for that word alone. */
const group = (command: string, describe: string, below: readonly CommandModule[], advice: string): CommandModule => ({
  command,
  describe,
  builder: (parser) => {
    for (const one of below) parser.command(one);
    return parser.demandCommand(1, `A command is missing. ${advice}`).strictCommands();
  },
  handler: () => undefined,
});

const parser = yargs(withoutHyphens(process.argv.slice(2)))
  .scriptName('quorate')
  // Otherwise yargs takes the version of the project around it.
  .version(version)
  .usage('$0 <command>\n\nA trace store for OpenTelemetry that never loses an acknowledged span.')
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
    'Did you mean %s?': 'There is no such command. Did you mean %s?',
    'Not enough non-option arguments: got %s, need at least %s': inBothNumbers(
      'An argument is missing: %s given, %s needed. Add --help to see the arguments of this command.',
    ),
    'Unknown command: %s': inBothNumbers('%s is not known here. Add --help to see the arguments of this command.'),
  })
  .usageConfiguration({ 'hide-types': true })
  .command(dev)
  .command(start)
  .command(gateway)
  .command(ready)
  .command(
    group(
      'trace',
      'Find, show, keep, delete and prove traces',
      traceCommands,
      'To find traces, run `quorate trace search`. To show one, run `quorate trace get TRACE_ID`.',
    ),
  )
  .command(deletions)
  .command(services)
  .command(
    group(
      'cluster',
      'Show and change the nodes of a cluster',
      clusterCommands,
      `Use \`quorate cluster\` with ${new Intl.ListFormat('en-GB', { type: 'disjunction' }).format(namesOf(clusterCommands))}; --help explains them.`,
    ),
  )
  .command(login)
  .command(logout)
  .command(
    group(
      'token',
      'Make tokens for the file of --auth',
      [tokenCreate],
      'To make a token, run `quorate token create NAME --roles ROLE,...`.',
    ),
  )
  .command(
    group(
      'certificates',
      'Make certificates for TLS',
      [certificatesCreate],
      'To make certificates, run `quorate certificates create --ca DIR --node ID=HOST,...`.',
    ),
  )
  .command(verify)
  .command(reindex)
  .command(recover)
  .command(exportSpans)
  .command(importTraces)
  .command(archive)
  .command(checkpoint)
  .command(
    group(
      'proof',
      'Check proofs of traces, without a node',
      [proofVerify],
      'To check a proof, run `quorate proof verify FILE --checkpoint FILE`.',
    ),
  )
  .command(backup)
  .command(restore)
  .demandCommand(1, 'A command is missing. `quorate --help` lists them.')
  .middleware(noteNodeAccess)
  .strictCommands()
  .recommendCommands()
  .epilogue(
    '`quorate COMMAND --help` explains a command and its flags.\n' +
      'Each flag can also be set in the environment: --log-level is QUORATE_LOG_LEVEL.',
  )
  .wrap(Math.min(120, process.stdout.columns ?? 100))
  .fail(false);

// yargs would render the help page of each command that runs, in case it fails. That is a sixth of the CPU time of a start, and
// errors here are one sentence.
parser.getInternalMethods().getUsageInstance().cacheHelpMessage = () => undefined;

// It starts nothing by itself: `quorate` is also the client, and a forgotten word must not create a store.
if (process.argv.length <= 2) {
  process.stderr.write(`quorate dev       try it: three nodes on this machine, with a web UI
quorate start     run one node of a cluster
quorate --help    all commands
`);
  process.exit(1);
}

// These go to stderr, also for `start`. A mistyped variable may be why the next line reports a missing setting.
for (const warning of listVariableWarnings(process.env)) process.stderr.write(`Warning: ${warning}\n`);
try {
  const meant = fullCommand(process.argv.slice(2));
  if (meant !== null) throw new CommandError(`There is no such command. Did you mean \`quorate ${meant}\`?`);
  await parser.parseAsync();
} catch (error) {
  process.stderr.write(`${sentenceOf(error)}\n`);
  // This ends the process even when a half-started node still has sockets or files open. An exit code alone would not.
  process.exit(isWrongSetting(error) ? 78 : 1);
}

/** The full command for a short one: `cluster status` for `status`, `trace get ID` for `trace ID`. Otherwise null. */
function fullCommand([first = '', second = '']: readonly string[]): string | null {
  if (first === 'trace' && /^[\da-f]{16,32}$/i.test(second)) return `trace get ${second}`;
  if (namesOf(clusterCommands).includes(first)) return `cluster ${first}`;
  return namesOf(traceCommands).includes(first) ? `trace ${first}` : null;
}

/** Whether a new start would fail as well. 78 is EX_CONFIG of sysexits.h. */
function isWrongSetting(error: unknown): boolean {
  return error instanceof ConfigError && process.argv.some((word) => ['start', 'gateway'].includes(word));
}

/** One line for a mistake of the operator. A bug in Quorate keeps its stack. */
function sentenceOf(error: unknown): string {
  if (!(error instanceof Error)) return String(error);
  const isOurs = error instanceof TypeError || error instanceof ReferenceError || error instanceof RangeError;
  return isOurs ? (error.stack ?? error.message) : error.message.replaceAll(/\s*\n\s*/g, ' ');
}
