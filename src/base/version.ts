/**
 * This package's version. It is hard-coded because a user's bundle does not include our package.json. A test checks
 * that it matches the version in package.json.
 */
export const PACKAGE_VERSION = '0.20.0'
