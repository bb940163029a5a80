mod accounts;
mod failures;
