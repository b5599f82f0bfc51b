/** `quorate help COMMAND` and `--help-all`. Both are translated to `--help`, which yargs handles. */
import { CommandError, defineCommand, getArgumentValues } from '../../command.ts';

/** Runs only if `expandHelpArguments` did not recognize the command. */
export const helpCommand = defineCommand({
  command: 'help [command..]',
  describe: 'Show the help of a command',
  args: { command: 'A command, with its subcommand if it has one' },
  settings: {},
  examples: { '$0 help trace search': '' },
  run: (_, argv) => {
    const name = getArgumentValues(argv, 'command', 1).join(' ');
    throw new CommandError(
      `unknown command ${JSON.stringify(name)}: run \`quorate help\` to list the commands, or \`quorate docs\` to list the manual's pages`,
    );
  },
});

/** Appends `--help` to the arguments if they ask for help in another way. */
export function expandHelpArguments(args: readonly string[], commandNames: readonly string[]): readonly string[] {
  const [first, second = ''] = args;
  if (first === 'help' && commandNames.includes(second)) return [...args.slice(1), '--help'];
  const end = args.includes('--') ? args.indexOf('--') : args.length;
  return args.slice(0, end).includes('--help-all') ? args.toSpliced(end, 0, '--help') : args;
}
