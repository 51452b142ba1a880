#!/bin/bash
# The emulator of a real front-end's VMs. It records each start for VMStarts, and the guest's output for VMLives.
qemu=/usr/bin/qemu-system-x86_64
[[ $* =~ guest=one-([0-9]+), ]] || exec $qemu "$@"
file=/srv/shared/guests/${BASH_REMATCH[1]}
is_incoming=
[[ $* != *' -incoming '* ]] || is_incoming=yes

# record keeps the VM's file locked while qemu runs. The target of a migration gets the lock when its source has exited.
record() {
	local life=$HOSTNAME
	for descriptor in /proc/"$BASHPID"/fd/*; do # libvirt waits until the ones that it has passed to qemu are closed
		descriptor=${descriptor##*/}
		[ "$descriptor" -le 2 ] || exec {descriptor}>&-
	done
	umask 0
	exec 9>>"$file" >>"$file.console" 2>&1
	if [ -n "$is_incoming" ]; then
		until flock --wait 0.2 9; do kill -0 $$ || exit; done
		echo "moved 0 $HOSTNAME ;"
	else
		flock --wait 1 9 || life+=' twice'
	fi
	echo "$life" >&9
	exec sed --unbuffered "s/@/$HOSTNAME/"
}

exec {console}> >(record)
exec $qemu "$@" -add-fd "fd=$console,set=99" -chardev file,id=lab,path=/dev/fdset/99,append=on -device isa-debugcon,chardev=lab
