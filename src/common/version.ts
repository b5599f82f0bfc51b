/** The version that a node tells other nodes and operators; the same as in package.json. */
export const version = '0.8.0-dev';
