/** The commands of `quorate`, in the order in which `--help` and docs/commands.md list them. */
import type { Command } from './command.ts';
import { archiveCommand } from './commands/archive/archive.ts';
import { backupCommand } from './commands/data/backup.ts';
import { certificatesCreate } from './commands/auth/certificates-create.ts';
import { checkpointCommand } from './commands/archive/checkpoint.ts';
import { clusterStatusCommand } from './commands/cluster/cluster-status.ts';
import { clusterAdd, clusterRemove, clusterReplace } from './commands/cluster/cluster-members.ts';
import { clusterMode } from './commands/cluster/cluster-mode.ts';
import { clusterOkToStop } from './commands/cluster/cluster-ok-to-stop.ts';
import { clusterSyncCells } from './commands/cluster/cluster-sync-cells.ts';
import { clusterTransfer } from './commands/cluster/cluster-transfer.ts';
import { alertList, alertTest } from './commands/trace/alert.ts';
import { deletionsCommand } from './commands/trace/deletions.ts';
import { devCommand } from './commands/server/dev.ts';
import { docsCommand } from './commands/help/docs.ts';
import { exportCommand } from './commands/data/export.ts';
import { gatewayCommand } from './commands/server/gateway.ts';
import { helpCommand } from './commands/help/help.ts';
import { importCommand } from './commands/data/import.ts';
import { initCommand } from './commands/server/init.ts';
import { loginCommand, logoutCommand } from './commands/auth/login.ts';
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
import { traceExport } from './commands/trace/trace-export.ts';
import { traceSearch } from './commands/trace/trace-search.ts';
import { traceTail } from './commands/trace/trace-tail.ts';
import { verifyCommand } from './commands/data/verify.ts';
import { tenantsCommand } from './commands/trace/tenants.ts';

const traceCommands = [
  traceSearch,
  traceAggregate,
  traceExport,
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
const listCommandNames = (commands: readonly Command[]): string[] =>
  commands.map(({ command }) => String(command).replace(/ .*/, ''));

/** Defines a command that only groups subcommands. `hint` is shown if the subcommand is missing. */
const defineGroup = (command: string, describe: string, subcommands: readonly Command[], hint: string): Command => ({
  command,
  describe,
  settingTables: subcommands.flatMap(({ settingTables }) => settingTables),
  builder: (parser) => {
    for (const subcommand of subcommands) parser.command(subcommand);
    return parser.demandCommand(1, `a subcommand is required: ${hint}`).strictCommands();
  },
  handler: () => undefined,
});

/** The commands, under their headings in `quorate --help`. */
const commandsByHeading: Readonly<Record<string, readonly Command[]>> = {
  Run: [devCommand, initCommand, startCommand, gatewayCommand],
  Query: [
    defineGroup(
      'trace',
      'Search, show and delete traces, and manage legal holds and proofs',
      traceCommands,
      'run `quorate trace search` to find traces, or `quorate trace get TRACE_ID` to show one',
    ),
    servicesCommand,
    tenantsCommand,
    defineGroup(
      'alert',
      'List and test alert rules',
      [alertList, alertTest],
      'run `quorate alert list`, or `quorate alert test FILE`',
    ),
  ],
  Records: [
    archiveCommand,
    deletionsCommand,
    checkpointCommand,
    defineGroup(
      'proof',
      'Verify trace proofs offline',
      [proofVerify],
      'run `quorate proof verify FILE --checkpoint FILE` to verify a proof',
    ),
    importCommand,
  ],
  Operate: [
    defineGroup(
      'cluster',
      'Inspect and manage a cluster',
      clusterCommands,
      `use ${new Intl.ListFormat('en-GB', { type: 'disjunction' }).format(listCommandNames(clusterCommands))} (see \`quorate cluster --help\`)`,
    ),
    readyCommand,
    backupCommand,
    restoreCommand,
  ],
  Access: [
    loginCommand,
    logoutCommand,
    defineGroup(
      'token',
      'Create tokens for the --auth file',
      [tokenCreate],
      'run `quorate token create NAME --roles ROLE,...` to create a token',
    ),
    defineGroup(
      'certificates',
      'Create TLS certificates',
      [certificatesCreate],
      'run `quorate certificates create --ca DIR --node ID=HOST,...` to create certificates',
    ),
  ],
  Repair: [verifyCommand, reindexCommand, recoverCommand, exportCommand],
  Help: [helpCommand, docsCommand],
};

export const commands: readonly Command[] = Object.values(commandsByHeading).flat();
export const commandNames: readonly string[] = listCommandNames(commands);

/** Lists the commands under their headings. yargs lays out the text on either side of a tab as two columns. */
export const formatCommandList = (): string =>
  Object.entries(commandsByHeading)
    .map(([heading, group]) => {
      const names = listCommandNames(group);
      return [`${heading}:`, ...group.map(({ describe }, index) => `  ${names[index]}  \t${String(describe)}`)].join(
        '\n',
      );
    })
    .join('\n\n');

/**
 * Returns the full form of an abbreviated command (`cluster status` for `status`, `trace get ID` for `trace ID`), or
 * null.
 */
export function suggestFullCommand([first = '', second = '']: readonly string[]): string | null {
  if (first === 'trace' && /^[\da-f]{16,32}$/i.test(second)) return `trace get ${second}`;
  if (commandNames.includes(first)) return null;
  if (listCommandNames(clusterCommands).includes(first)) return `cluster ${first}`;
  return listCommandNames(traceCommands).includes(first) ? `trace ${first}` : null;
}
