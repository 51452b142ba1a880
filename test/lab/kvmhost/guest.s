# The guest of a real front-end: a boot sector that starts at once, and needs almost no processor time.
# Once a second it increments a number in the second sector of its disk. It reports that on qemu's debug port,
# in the lines that VMLives reads. It powers off when the ACPI button is pressed.
	.code16
	.set count, 0x8000
	.set pm_status, 0x600
	.set pm_enable, 0x602
	.set pm_control, 0x604
	.set power_button, 0x100

start:	xor %ax, %ax
	mov %ax, %ds
	mov %ax, %ss
	mov $0x7c00, %sp
	sti
	cld
	mov %dl, drive
	mov $pm_enable, %dx
	mov $power_button, %ax
	out %ax, %dx
read:	mov $0x42, %ah
	call disk
	jc read
	mov $found, %si
	call report

write:	incl count
	mov $0x4300, %ax
	call disk
	mov $wrote, %si
	jnc 1f
	decl count
	mov $failed, %si
1:	call report
	mov $18, %cx # ticks of the timer
wait:	hlt
	mov $pm_status, %dx
	in %dx, %ax
	test $power_button, %ax
	loopz wait
	jz write
	mov $pm_control, %dx
	mov $0x2000, %ax
	out %ax, %dx
	jmp wait

# disk calls the BIOS function in %ah for the sector with the number.
disk:	movw $1, packet + 2
	mov $packet, %si
	mov drive, %dl
	int $0x13
	ret

# report prints the word at %si, the number, and a placeholder for the node's name.
report:	call print
	mov count, %eax
	mov $10, %ebx
	xor %cx, %cx
1:	xor %edx, %edx
	div %ebx
	push %dx
	inc %cx
	test %eax, %eax
	jnz 1b
2:	pop %ax
	add $'0', %al
	out %al, $0xe9
	loop 2b
	mov $end, %si
print:	lodsb
	test %al, %al
	jz 1f
	out %al, $0xe9
	jmp print
1:	ret

found:	.asciz "found "
wrote:	.asciz "wrote "
failed:	.asciz "failed "
end:	.asciz " @ ;\n"
drive:	.byte 0
packet:	.word 16, 1, count, 0
	.quad 1

	.org 510
	.word 0xaa55
