# `npm run first-release` fills in these addresses.
blank_issues_enabled: true
contact_links:
  - name: Documentation
    url: https://github.com/OWNER/dynamodb-outbox#readme
    about: How to write, handle and operate events
  - name: Report a vulnerability
    url: https://github.com/OWNER/dynamodb-outbox/security/advisories/new
    about: In private. Please do not open a public issue.
