/** The version in package.json. It is a constant, because a user's bundle has no such file. A test compares the two. */
export const PACKAGE_VERSION = '0.5.0'
