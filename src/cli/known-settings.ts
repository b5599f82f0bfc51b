/** Recognizes the flags and environment variables of all commands. */
import { connectionSettings } from '../config/client-flags.ts';
import { gatewaySettings } from '../config/gateway-flags.ts';
import { nodeSettings, startSettings } from '../config/node-flags.ts';
import { describeUnknownVariables, type Settings, type SettingSources, toVariableName } from '../config/settings.ts';
import { commands } from './command-tree.ts';

/** The settings of all commands and their subcommands. */
export const settingTables: readonly Settings[] = commands.flatMap((command) => command.settingTables);

/**
 * Whether `argument` is a flag that takes no value, such as `--yes`. This depends on the command: `--archive` takes a
 * value for `quorate start` and `init`, but not for a search.
 */
export const isBooleanFlag = (argument: string, command: string | undefined): boolean =>
  (command === 'start' || command === 'init' ? [nodeSettings as Settings] : settingTables).some(
    (settings) => argument.startsWith('--') && settings[argument.slice(2)]?.placeholder === '',
  );

/**
 * Returns a warning for each `QUORATE_*` variable that matches no setting, or that configures the other kind of server
 * than `command`. Client commands often share a server's environment, so their variables are allowed everywhere.
 */
export function listVariableWarnings(environment: SettingSources['environment'], command?: string): string[] {
  const stems = settingTables.flatMap((table) =>
    Object.entries(table).map(([name, { variableStem }]) => variableStem ?? name),
  );
  const warnings = describeUnknownVariables(environment, [...stems, 'config']);
  if (command !== 'start' && command !== 'gateway') return warnings;
  const ownSettings = { ...connectionSettings, ...(command === 'start' ? startSettings : gatewaySettings) };
  const unusedVariables = Object.keys({ ...startSettings, ...gatewaySettings })
    // The container image sets QUORATE_DATA for every command.
    .filter((name) => !(name in ownSettings) && name !== 'data')
    .map(toVariableName)
    .filter((variable) => /^(?!tcp:)./.test(environment[variable] ?? ''));
  return [
    ...warnings,
    ...unusedVariables.map((variable) => `${variable} does not apply to \`quorate ${command}\` and is ignored.`),
  ];
}
