/** The version that a node reports to peers and operators. It must match package.json. */
export const version = '1.2.0';
