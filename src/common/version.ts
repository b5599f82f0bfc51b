/** The version that a node reports to peers and operators. It must match package.json. */
export const version = '2.0.0-dev';

/** The response header of `/livez` that has this version. */
export const versionHeader = 'quorate-version';

/** The oldest release of a server that a command or a gateway works with. */
export const oldestSupportedVersion = '1.2.0';
/**
 * That release is the first with this route. A server rejects an unknown path before it checks the role, and an invalid
 * query before it does any work.
 */
export const versionCheckPath = '/api/v1/query-warnings?q=(';
