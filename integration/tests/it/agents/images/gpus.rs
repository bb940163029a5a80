//! The GPU driver and the InfiniBand devices in images.

use super::*;
use crate::agents::gpus::FakeGpus;
use crate::clients::installed_client;

/// Makes the agent search `/run/host` for devices, drivers and CDI specifications.
const FAKE_HOST: &str = "--gpu_root=/run/host";

/// A program that loads a library by its name, and prints the result of a function of it, if it is given one.
const LOAD_SOURCE: &str = r#"
#include <dlfcn.h>
#include <stdio.h>
int main(int count, char **words) {
    void *library = dlopen(words[1], RTLD_NOW);
    if (!library) return fputs(dlerror(), stderr), 1;
    if (count > 2) printf("%d\n", ((int (*)(int))dlsym(library, words[2]))(0));
    return 0;
}"#;

/// Returns a layer with glibc, its linker's cache and the program `load`, after a script has added to its directory.
fn glibc_layer(script: &str) -> Vec<u8> {
    write("/run/load.c", LOAD_SOURCE);
    shell(&format!(
        "cd $(mktemp -d -p /run); chmod 755 .; mkdir bin etc; cc -o bin/load /run/load.c -ldl
        cp $(ls /sbin/ldconfig /sbin/ldconfig.real 2>/dev/null | tail -1) bin/ldconfig
        needed=$(ldd bin/load | grep -o '/[^ ]*'); lib=$(dirname $(echo \"$needed\" | grep libc.so))
        cp -L --parents $needed $lib/libm.so.6 $lib/libdl.so.2 $lib/librt.so.1 $lib/libpthread.so.0 .
        echo 'include /etc/ld.so.conf.d/*.conf' >etc/ld.so.conf
        {script}
        ldconfig -r .; tar -cf /run/layer.tar *"
    ));
    fs::read("/run/layer.tar").unwrap()
}

/// Returns a script that builds a CUDA library whose function `major` returns the major version of its driver.
fn build_cuda(directory: &str, version: &str) -> String {
    let major = version.split('.').next().unwrap();
    format!(
        "mkdir -p {directory}
        echo 'int major() {{ return {major}; }}' | cc -xc - -shared -fPIC -Wl,-soname,libcuda.so.1 -o {directory}/libcuda.so.{version}"
    )
}

/// Runs a script with one GPU in an image, and returns its output.
#[track_caller]
fn run_with_gpu(test: &ImageCluster, id: &str, image: &str, script: &str) -> String {
    test.launch_with(id, "gpus:1", in_image(image, script));
    let output = test.finished(id);
    test.wait_until_clean();
    output
}

#[test]
#[ignore = "system test: needs root and tools for images"]
fn images_get_the_driver_and_only_their_gpus() {
    let gpus = FakeGpus::new();
    let test = ImageCluster::start("", &[&gpus.flag()]);
    test.registry.push("second", &json!({"Env": ["NVIDIA_VISIBLE_DEVICES=1,7"]}), &[TarLayer::busybox()]);
    let run = |id, resources, image, script| {
        test.launch_with(id, resources, in_image(image, script));
        let output = test.finished(id);
        test.wait_until_clean();
        output
    };
    shell("mount -t tmpfs local /usr/local");
    write("/usr/local/nvidia/lib64/libnvidia-test.so.1", "found");
    assert_eq!(
        run(
            "plain",
            "gpus:1",
            "busybox",
            "ls /dev/nvidia? | wc -l; cat $LD_LIBRARY_PATH/libnvidia-test.so.1"
        ),
        "1 found"
    );
    shell("mkdir /run/driver; cd /run/driver; echo cuda >libcuda.so.550; ln -s libcuda.so.550 libcuda.so.1");
    write(
        "/run/cdi/nvidia.yaml",
        "kind: nvidia.com/gpu\ncontainerEdits:\n  env:\n  - NVIDIA_VISIBLE_DEVICES=void\n  mounts:\n  - hostPath: /run/driver/libcuda.so.550\n    containerPath: /lib/libcuda.so.550\n",
    );
    let script = "echo /dev/nvidia? /dev/nvidiactl* $NVIDIA_VISIBLE_DEVICES; cat /lib/libcuda.so.550 $LD_LIBRARY_PATH/libcuda.so.1";
    assert_eq!(run("cdi", "gpus:2", "second", script), "/dev/nvidia1 /dev/nvidiactl GPU-1 cuda cuda");
    assert_eq!(run("none", "", "second", "echo /dev/nvidia* $NVIDIA_VISIBLE_DEVICES"), "/dev/nvidia* void");
}

#[test]
#[ignore = "system test: needs root and tools for images"]
fn variables_of_a_task_select_its_gpus_and_retain_the_driver() {
    let gpus = FakeGpus::new();
    let test = ImageCluster::start("", &[&gpus.flag()]);
    shell("mount -t tmpfs local /usr/local");
    write("/usr/local/nvidia/lib64/libnvidia-test.so.1", "found");
    let job = r#"image = "busybox"
        resources.gpus = 2
        env = { LD_LIBRARY_PATH = "/own", NVIDIA_VISIBLE_DEVICES = "1" }
        command = 'echo gpus /dev/nvidia? $NVIDIA_VISIBLE_DEVICES $LD_LIBRARY_PATH'"#;
    for sidecars in ["", "sidecars = [{ name = 's', init = true, command = 'true' }]"] {
        write("/run/job.toml", format!("{job}\n{sidecars}"));
        let output = test.meseta("run", "--job_file=/run/job.toml");
        assert!(output.contains("gpus /dev/nvidia1 GPU-1 /own:/usr/local/nvidia/lib64"), "{output}");
    }
}

#[test]
#[ignore = "system test: needs root and tools for images"]
fn linker_finds_the_driver_or_newer_libraries_of_the_image() {
    let gpus = FakeGpus::new();
    let test = ImageCluster::start("cc", &[&gpus.flag(), FAKE_HOST]);
    shell(&build_cuda("/run/host/usr/lib64", "550.54.15"));
    // The remains of an earlier driver.
    shell(&build_cuda("/run/host/usr/lib64", "535.1.2"));
    let script = "load libcuda.so.1 major; unset LD_LIBRARY_PATH; load libcuda.so.1 major; load libcuda.so; load libm.so.6
        ldconfig -p | grep -c 'libcuda.so.1 '; ldconfig; load libcuda.so.1 major";
    for (compat, expected) in [("470.1.2", "550 550 1 550"), ("570.1.2", "570 570 1 570")] {
        let directory = "usr/local/cuda/compat";
        let link = format!("ln -s libcuda.so.{compat} {directory}/libcuda.so.1");
        let layer = glibc_layer(&format!("{}; {link}", build_cuda(directory, compat)));
        let name = format!("cuda{compat}");
        test.registry.push(&name, &json!({}), &[TarLayer::busybox(), layer]);
        assert_eq!(run_with_gpu(&test, &name, &name, script), expected);
    }
}

#[test]
#[ignore = "system test: needs root and tools for images"]
fn links_in_an_image_lead_no_edit_to_the_host() {
    let gpus = FakeGpus::new();
    let test = ImageCluster::start("cc", &[&gpus.flag(), FAKE_HOST]);
    shell(&build_cuda("/run/host/usr/lib64", "550.54.15"));
    write("/run/victim/file", "intact");
    let links = TarLayer::new()
        .link("etc/ld.so.cache", "/run/victim/file")
        .link("etc/ld.so.conf.d", "../../../../../../../../../../run/victim")
        .link("usr/local/nvidia/lib64", "/run/victim");
    test.registry.push("hostile", &json!({}), &[TarLayer::busybox(), links.finish()]);
    run_with_gpu(&test, "hostile", "hostile", "grep -q libcuda.so.1 /etc/ld.so.cache");
    assert_eq!(shell("cd /run/victim; echo * $(cat file)"), "file intact");
}

#[test]
#[ignore = "system test: needs root and tools for images"]
fn specification_adds_device_files_until_it_is_out_of_date() {
    let gpus = FakeGpus::new();
    let test = ImageCluster::start("", &[&gpus.flag(), FAKE_HOST]);
    // As on WSL2. The major number is reserved for experiments.
    shell("mkdir -p /run/host/dev; mknod /run/host/dev/dxg c 60 7");
    write("/run/host/usr/lib/wsl/drivers/nv/libcuda.so.1.1", "cuda");
    let specification = json!({
        "kind": "nvidia.com/gpu",
        "devices": [{"name": "all", "containerEdits": {"deviceNodes": [{"path": "/dev/dxg"}]}}],
        "containerEdits": {
            "mounts": [{"hostPath": "/usr/lib/wsl/drivers/nv", "containerPath": "/usr/lib/wsl/drivers/nv"}],
            "hooks": [{"path": "/bin/false", "args": ["nvidia-ctk", "hook", "update-ldcache", "--folder", "/usr/lib/wsl/drivers/nv"]}],
        },
    });
    write("/run/host/etc/cdi/nvidia.json", specification);
    let script = "stat -c %t:%T /dev/dxg; cat /dev/dxg 2>&1 | grep -c 'No such device'; cat $LD_LIBRARY_PATH/libcuda.so.1.1";
    assert_eq!(run_with_gpu(&test, "current", "busybox", script), "3c:7 1 cuda");

    shell("rm -r /run/host/usr/lib/wsl");
    test.launch_with("stale", "gpus:1", in_image("busybox", "true"));
    let message = test.ended("stale", TaskState::Failed).message.unwrap();
    assert!(message.contains("nvidia.json is out of date") && message.contains("cdi generate"), "{message}");
    test.launch_with("host", "gpus:1", json!({"command": {"value": "true"}}));
    test.finished("host");
}

#[test]
#[ignore = "system test: needs root and tools for images"]
fn image_can_render_but_gets_no_display_that_the_host_protects() {
    let gpus = FakeGpus::new();
    let test = ImageCluster::start("", &[&gpus.flag(), FAKE_HOST]);
    write("/run/host/usr/lib64/libcuda.so.1", "cuda");
    shell(
        "cd /run/host; mkdir -p dev/dri sys/bus/pci/devices/0000:00:00.0/drm/card1 sys/bus/pci/devices/0000:00:00.0/drm/renderD128
        mknod -m 660 dev/dri/card1 c 60 1; mknod -m 660 dev/dri/renderD128 c 60 128",
    );
    assert_eq!(run_with_gpu(&test, "render", "busybox", "ls /dev/dri"), "by-path renderD128");
}

#[test]
#[ignore = "system test: needs root and tools for images"]
fn images_in_the_network_of_the_host_get_infiniband_and_locked_memory() {
    let mut test = ImageCluster::start("prlimit", &[FAKE_HOST]);
    shell(
        "mkdir -p /run/host/dev/infiniband; cd /run/host/dev/infiniband
        mknod -m 666 uverbs0 c 60 1; mknod -m 600 umad0 c 60 2",
    );
    // A child of the agent forks the containers.
    test.wait_until_clean();
    let agent = test.cluster.agent().id();
    shell(&format!("for pid in {agent} $(pgrep -P {agent}); do prlimit --pid=$pid --memlock=4096:; done"));
    let script = "echo /dev/infiniband/*; test $(ulimit -l) = $(ulimit -Hl) || echo limited";
    assert_eq!(test.run("host", in_image("busybox", script)), "/dev/infiniband/uverbs0");
    let own_limit = json!([{"type": "RLMT_MEMLOCK", "soft": 8192, "hard": 16384}]);
    let limited = in_image("busybox", script).with("container.rlimit_info.rlimits", own_limit);
    assert_eq!(test.run("limited", limited), "/dev/infiniband/uverbs0 limited");
    let isolated = in_image("busybox", script).with("container.network_infos", json!([{"name": "bridge"}]));
    assert_eq!(test.run("isolated", isolated), "/dev/infiniband/* limited");
    assert_eq!(test.run("team", of_team("a", in_image("busybox", script))), "/dev/infiniband/* limited");
    let on_host = json!({"command": {"value": "echo /run/host/dev/infiniband/*"}});
    assert_eq!(test.run("bare", of_team("a", on_host)), "/run/host/dev/infiniband/*");
}

#[test]
#[ignore = "nightly test: needs root, tools for images and the libraries of NVIDIA's driver"]
fn real_libraries_of_the_driver_load_in_an_image() {
    let driver = installed_client("nvidia-driver").join("root/usr");
    let mut test = ImageCluster::without_agent("cc");
    // Debian's alternatives would make this link.
    shell(&format!(
        "mkdir -p /run/host/usr; cd /run/host/usr; mkdir bin lib share; ln -s ../lib/nvidia/current/nvidia-smi bin
        for name in lib share; do mount --bind {}/$name $name; done",
        driver.display()
    ));
    let version = shell("ls /run/host/usr/lib/*/nvidia/current/libcuda.so.*.* | sed 's/.*so.//'");
    let mut gpus = FakeGpus::new();
    gpus.lines[0] = format!("driver version={version}");
    gpus.write();
    test.start_agent(&[&gpus.flag(), FAKE_HOST]);
    test.registry.push("glibc", &json!({}), &[TarLayer::busybox(), glibc_layer("")]);

    // Without the kernel's module, each library can only report that it finds no GPU.
    let script = "unset LD_LIBRARY_PATH
        for name in cuda.so cuda.so.1 nvidia-ptxjitcompiler.so.1 nvcuvid.so.1 nvidia-encode.so.1 nvidia-allocator.so.1; do
            load lib$name
        done
        load $(grep -o 'libEGL[^\"]*' /usr/share/glvnd/egl_vendor.d/10_nvidia.json)
        test $(load libcuda.so.1 cuInit) != 0; load libnvidia-ml.so.1 nvmlInit_v2
        nvidia-smi | grep -c \"couldn't communicate with the NVIDIA driver\"";
    const DRIVER_NOT_LOADED: u32 = 9;
    let expected = format!("{DRIVER_NOT_LOADED} 1");
    assert_eq!(run_with_gpu(&test, "own-cache", "glibc", script), expected);
    assert_eq!(run_with_gpu(&test, "new-cache", "glibc", &format!("ldconfig; {script}")), expected);
}
