/** The flags of `quorate token` and `certificates`. */
import { roles as allRoles } from './client-roles.ts';
import { anyTenant, invalidTenantNameMessage, isTenantName } from '../common/tenants.ts';
import { isNodeId } from '../raft/types.ts';
import { parseNodeHosts, parseDirectory, splitItems } from './flag-values.ts';
import { InvalidValue, defineSettings } from './settings.ts';

/** Settings of `quorate token create`. */
export const tokenSettings = defineSettings({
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

/** Settings of `quorate certificates create`. */
export const certificateSettings = defineSettings({
  ca: {
    kind: 'scalar',
    placeholder: 'DIR',
    description:
      'Directory for the CA and the certificates that it signs. A new CA is created if the directory does not contain one. Each node and client gets its own subdirectory.',
    parse: parseDirectory,
    requiredHint: 'DIR, the CA directory, which is created if it does not exist',
  },
  node: {
    kind: 'list',
    placeholder: 'ID=HOST,...',
    description: 'Node IDs and the hosts that clients use to reach them. Also accepts the value of --cluster.',
    parse: parseNodeHosts,
    default: '<none>',
  },
  client: {
    kind: 'list',
    placeholder: 'NAME,...',
    description: 'Names of clients to issue certificates for, for example collector. Used with --client-certificates.',
    parse: (text) => {
      const names = text.split(',').map((name) => name.trim());
      return names.every(isNodeId)
        ? names
        : new InvalidValue(
            'is not a valid list of names. Separate names with commas. Each must start with a letter or digit, and have at most 63 letters, digits, dots, dashes or underscores',
          );
    },
    default: '<none>',
  },
});
