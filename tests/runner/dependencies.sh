# Part of tests/run: keeps the compiled dependencies for the next clean checkout on this machine.
# Cargo checks whether each is still valid. The workspace's own packages are always compiled.

dependencies=$cache/dependencies.tar

restore_dependencies() {
    [[ -f $dependencies && ! -e target/debug && ! -e target/release ]] || return 0
    say "reusing the compiled dependencies in $dependencies"
    tar -xf "$dependencies" -C target || rm -rf target/{debug,release}
}

save_dependencies() {
    local part own=(mayfly apps- bench- support- tidy-)
    part=$dependencies.$run_id
    own=("${own[@]/%/*}")
    if (cd target && tar -cf "$part" "${own[@]/#/--exclude=}" "${own[@]/#/--exclude=lib}" \
        {debug,release}/{.fingerprint,build,deps/*.@(d|rlib|rmeta|so)}); then
        mv "$part" "$dependencies"
    else
        rm -f "$part"
    fi
}
