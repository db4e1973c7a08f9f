# The boot sector of the guest in TestApplications/libvirt. At each tick of the timer it fills a sector in the next
# 64 KiB of its disk with that block's number, modulo 256. It stops for good on an I/O error, or if the block before
# does not read back.
	.code16
	xor %ax, %ax
	mov %ax, %ds
	mov %ax, %es
	cld
	sti
	xor %bp, %bp            # the block's number
next:	hlt
	inc %bp
	addl $128, sector
	mov %bp, %ax
	mov $0x8000, %di
	mov $512, %cx
	rep stosb
	mov $0x4300, %ax        # write
	call disk
	cmp $1, %bp
	je next
	subl $128, sector
	mov $0x4200, %ax        # read
	call disk
	addl $128, sector
	lea -1(%bp), %ax
	cmp %al, 0x8000
	je next
stop:	cli
	hlt

disk:	mov $request, %si
	mov $0x80, %dl
	int $0x13
	jc stop
	ret

request: .word 16, 1, 0x8000, 0 # its size, the number of sectors, and the buffer's offset and segment
sector:	.quad 0

	.org 510
	.word 0xaa55
