/** `quorate token create`: generates a token and its entry for the `--auth` file. The token itself is never stored. */
import { createHash, randomBytes } from 'node:crypto';
import { invalidClientNameMessage, isClientName } from '../../../config/auth-file.ts';
import { tokenSettings } from '../../../config/command-flags.ts';
import { defineCommand, CommandError } from '../../command.ts';

/** Lets secret scanners recognize a leaked token. */
const tokenPrefix = 'qrt_';
const tokenSizeBytes = 32;

export const tokenCreate = defineCommand({
  command: 'create <name>',
  describe: 'Make a token, and its line for the file of --auth',
  args: { name: 'Who will use the token, for logs and metrics' },
  settings: tokenSettings,
  examples: {
    '$0 token create shop --roles write > shop.token': 'The file gets the token, and the terminal the line',
  },
  run: ({ roles }, argv) => {
    const name = String(argv['name']);
    if (!isClientName(name))
      throw new CommandError(`${JSON.stringify(name)} is no name for a client: it ${invalidClientNameMessage}.`);
    const token = tokenPrefix + randomBytes(tokenSizeBytes).toString('base64url');
    const entry = { name, sha256: createHash('sha256').update(token).digest('hex'), roles };
    process.stderr.write(`Add this to "tokens" in the file of --auth:\n${JSON.stringify(entry)}\n`);
    if (process.stdout.isTTY) process.stderr.write('The token, which nobody can show again:\n');
    process.stdout.write(`${token}\n`);
  },
});
