/** The version that a node reports to peers and operators. It must match package.json. */
export const version = '2.0.0-dev';
