/** `quorate token create`: generates a token and its entry for the `--auth` file. The token itself is never stored. */
import { createHash, randomBytes } from 'node:crypto';
import { anyTenant, invalidTenantNameMessage, isTenantName } from '../../../common/tenants.ts';
import { invalidClientNameMessage, isClientName } from '../../../config/auth-file.ts';
import { splitItems } from '../../../config/flag-values.ts';
import { InvalidValue, defineSettings } from '../../../config/settings.ts';
import { defineCommand, CommandError, printWarning } from '../../command.ts';
import { parsePermissions, roles as allRoles } from '../../../config/client-roles.ts';

/** Lets secret scanners recognize a leaked token. */
const tokenPrefix = 'qrt_';
const tokenSizeBytes = 32;

const tokenSettings = defineSettings({
  roles: {
    kind: 'list',
    placeholder: 'ROLE,...',
    description: `Comma-separated roles to grant: ${allRoles.join(', ')}.`,
    parse: (text) => {
      const roles = text.split(',').map((name) => allRoles.find((role) => role === name.trim()));
      const validRoles = roles.filter((role) => role !== undefined);
      return validRoles.length === roles.length
        ? validRoles
        : new InvalidValue(`is not a valid list of roles. Use one or more of ${allRoles.join(', ')}`);
    },
    requiredHint: `ROLE,... with one or more of ${allRoles.join(', ')}`,
  },
  tenants: {
    kind: 'list',
    placeholder: 'TENANT,...|*',
    description: 'Comma-separated tenants in which the roles apply. `*` grants access to all tenants.',
    parse: (text) => {
      const names = text.split(',').map((name) => name.trim());
      return names.every((name) => name === anyTenant || isTenantName(name))
        ? names
        : new InvalidValue(`is not a valid list of tenants. Each name ${invalidTenantNameMessage}`);
    },
    default: '<the default tenant>',
  },
  writes: {
    kind: 'list',
    placeholder: 'SERVICE,...',
    description: 'Comma-separated services whose spans the client may write. Requires the write role.',
    parse: (text) => {
      const names = splitItems(text);
      return names.includes('')
        ? new InvalidValue('contains an empty service name. Use a list such as cart,pay')
        : names;
    },
    default: '<all services>',
  },
});

export const tokenCreate = defineCommand({
  command: 'create <name>',
  describe: 'Create a token and its entry for the --auth file',
  args: { name: 'Client name, shown in logs and metrics' },
  settings: tokenSettings,
  examples: {
    '$0 token create shop --roles write > shop.token': 'Write the token to stdout and its config entry to stderr',
    '$0 token create shop --roles write --tenants production --writes cart,pay':
      'Create a token that can write spans for two services in one tenant',
  },
  run: ({ roles, tenants, writes }, argv) => {
    const name = String(argv['name']);
    if (!isClientName(name))
      throw new CommandError(`invalid client name ${JSON.stringify(name)}: it ${invalidClientNameMessage}`);
    const permissions = { roles, ...(tenants && { tenants }), ...(writes && { writes }) };
    // Reject an entry that would make the whole file invalid.
    parsePermissions(permissions, 'the entry', (path, problem) => printWarning(`${path} ${problem}`));
    const { token, entry } = createToken(name, permissions);
    process.stderr.write(`Add this entry to "tokens" in the --auth file:\n${JSON.stringify(entry)}\n`);
    if (process.stdout.isTTY) process.stderr.write('Token (it cannot be shown again):\n');
    process.stdout.write(`${token}\n`);
  },
});

/** Returns a new token, and its entry for the `--auth` file. */
export function createToken(name: string, permissions: object): { readonly token: string; readonly entry: object } {
  const token = tokenPrefix + randomBytes(tokenSizeBytes).toString('base64url');
  return { token, entry: { name, sha256: createHash('sha256').update(token).digest('hex'), ...permissions } };
}
