//! Tests of application files.
