//! The errors of NVIDIA's driver, called XIDs, and the reaction to each. Source: the immediate actions in NVIDIA's XID catalog.

/// The reaction to an XID.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum XidAction {
    /// The GPU and its programs continue.
    Ignore,
    /// The program gets an error from CUDA, and must restart. The GPU is healthy.
    RestartProgram,
    /// An operator must decide. Running programs may be unaffected.
    Inspect,
    /// The GPU is unusable until it is reset, or its host reboots.
    Reset,
}

/// An uncorrected memory error that the GPU has confined to one program.
pub(super) const CONTAINED_ECC_ERROR: u64 = 94;

/// Meaning of the most common XIDs.
const MEANINGS: &[(u64, &str)] = &[
    (8, "GPU stopped processing"),
    (13, "graphics engine exception"),
    (31, "GPU memory page fault"),
    (32, "invalid push buffer stream"),
    (43, "GPU stopped processing"),
    (45, "cleanup after a previous error"),
    (46, "GPU stopped processing"),
    (48, "double-bit ECC error"),
    (54, "auxiliary power is not connected"),
    (61, "internal microcontroller breakpoint"),
    (62, "internal microcontroller halt"),
    (63, "ECC page retirement or row remapping"),
    (64, "ECC page retirement or row remapping failure"),
    (68, "video processor exception"),
    (69, "graphics engine class error"),
    (74, "NVLink error"),
    (79, "the GPU has fallen off the bus"),
    (92, "high single-bit ECC error rate"),
    (94, "contained ECC error"),
    (95, "uncontained ECC error"),
    (109, "context switch timeout"),
    (119, "GSP RPC timeout"),
    (120, "GSP error"),
    (140, "unrecovered ECC error"),
    (154, "the driver requests a recovery action"),
];

/// Returns the reaction to an XID.
pub(super) fn action(xid: u64) -> XidAction {
    match xid {
        14 | 37 | 38 | 43 | 44 | 63 | 66 | 67 | 92 | 93 | 106..=108 | 121 | 137 | 141 => XidAction::Ignore,
        152 | 153 | 157 | 160..=165 => XidAction::Ignore,
        // These accompany another error, which decides. 45 also follows the kill of a program.
        45 | 171 | 172 => XidAction::Ignore,
        8 | 11 | 13 | 25 | 31 | 32 | 69 | 80 | CONTAINED_ECC_ERROR => XidAction::RestartProgram,
        // Errors of the engines that copy memory, or process videos and pictures.
        39..=41 | 60 | 68 | 70..=72 | 75..=77 | 82..=86 | 88 | 89 => XidAction::RestartProgram,
        96..=105 | 126..=135 | 139 => XidAction::RestartProgram,
        46 | 48 | 62 | 64 | 79 | 95 | 109 | 110 | 119 | 120 => XidAction::Reset,
        136 | 140 | 143 | 151 | 155 | 156 | 158 => XidAction::Reset,
        // The advice for NVLink errors and for 154 depends on details that only the kernel's log has.
        _ => XidAction::Inspect,
    }
}

/// Describes an XID, such as `XID 79 (the GPU has fallen off the bus)`.
pub(super) fn describe(xid: u64) -> String {
    match MEANINGS.iter().find(|(number, _)| *number == xid) {
        Some((_, meaning)) => format!("XID {xid} ({meaning})"),
        None => format!("XID {xid} (see NVIDIA's XID catalog)"),
    }
}
