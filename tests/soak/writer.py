"""The guest: a boot sector that writes numbered records through the BIOS, and the disk contents that result.

It writes record N to a slot of each disk and to that disk's head sector, and then acknowledges N on the serial port.
After a boot it continues from the head of disk 0. A disk's content is therefore a function of one number, and a lost
write shows as a wrong slot or as a number that is acknowledged twice.

Writes through QEMU's monitor would not do: they continue while the guest is paused, as for a migration's switchover.
"""

import re
import struct

import tpm

SECTOR = 512
HEAD = 1
FIRST_SLOT = 128
SLOTS = 4096
# The writes sweep the disk in about a minute, so that an incremental copy finds both changed and unchanged chunks.
STRIDE = 17
DISK_MIB = 3
BOOTED = b"^"

# The record is at 8000: its number, the instance's tag and the BIOS drive. A request that times out is repeated.
PROGRAM = """
31c0 8ed8 fb             ;        xor ax,ax / mov ds,ax / sti
b05e baf803 ee           ;        mov al,BOOTED / mov dx,3f8 / out dx,al
b280 b442 e85000         ;        mov dl,80 / mov ah,READ / call head
e86300                   ;        call the TPM's check
f4 f4 f4 f4 f4           ; next:  hlt, for five timer ticks of 55 ms
66ff060080 e85800        ;        inc dword [8000] / call the TPM's write
8a16107d                 ;        mov dl,[7d10]
88160880                 ; disk:  mov [8008],dl
6b1e008011               ;        imul bx,[8000],STRIDE
81e3ff0f 81c38000        ;        and bx,SLOTS-1 / add bx,FIRST_SLOT
b443 e82900              ;        mov ah,WRITE / call io
b443 e82100              ;        mov ah,WRITE / call head
feca 78e1                ;        dec dl / js disk
baf803 be0080            ;        mov dx,3f8 / mov si,8000
ac d410 056161           ; print: lodsb / aam 10 / add ax,"aa"
86e0 ee 88e0 ee          ;        xchg al,ah / out dx,al / mov al,ah / out dx,al
81fe0880 75ee            ;        cmp si,8008 / jne print
b00a ee ebb3             ;        mov al,NEWLINE / out dx,al / jmp next
bb0100                   ; head:  mov bx,HEAD
be007d 895c08 c6440201   ; io:    mov si,7d00 / mov [si+8],bx / mov byte [si+2],1
b000 50 cd13 58          ;        mov al,0 / push ax / int 13 / pop ax
72ee c3                  ;        jc io / ret
"""
FIRST_DRIVE = 0x80
DIGITS = bytes.maketrans(b"abcdefghijklmnop", b"0123456789abcdef")


def boot_sector(tag, disks):
    """Returns the program for so many disks, with the BIOS's disk address packet at 7d00 and the last drive at 7d10."""
    code = bytes.fromhex(re.sub(";.*", "", PROGRAM + (tpm.PROGRAM if tpm.is_used(tag) else tpm.ABSENT)))
    data = struct.pack("<HHIQBx", 16, 1, 0x8000, 0, FIRST_DRIVE + disks - 1) + tpm.COMMANDS
    return (code.ljust(0x100, b"\0") + data).ljust(SECTOR - 2, b"\0") + b"\x55\xaa"


def installation(tag, disks):
    """Returns the start of a new instance's first disk."""
    return (boot_sector(tag, disks) + struct.pack("<II", 0, tag)).ljust(FIRST_SLOT * SECTOR, b"\0")


def acknowledgements(output):
    """Yields the number and tag of each complete line of console output."""
    for line in re.findall(rb"([a-p]{16})\n", output):
        yield struct.unpack("<II", bytes.fromhex(line.translate(DIGITS).decode()))


def slot(number):
    return FIRST_SLOT + number * STRIDE % SLOTS


def number_at(data, sector):
    return int.from_bytes(data[sector * SECTOR :][:4], "little")


def expected(size, tag, index, disks, last):
    """Returns disk `index` after record `last`, without its head. Disks beyond the first `disks` stay empty."""
    data = bytearray(size)
    if index == 0:
        data[:SECTOR] = boot_sector(tag, disks)
    if index < disks:
        for number in range(max(1, last - SLOTS + 1), last + 1):
            struct.pack_into("<IIB", data, slot(number) * SECTOR, number, tag, FIRST_DRIVE + index)
    return data


class Image:
    """The content of a raw disk file, which a guest may be writing."""

    def __init__(self, path):
        with open(path, "rb", buffering=0) as file:
            self.head = number_at(file.read(2 * SECTOR), HEAD)
            file.seek(0)
            self.data = file.readall()
            file.seek(0)
            later = number_at(file.read(2 * SECTOR), HEAD)
        self.in_flight = {HEAD, *map(slot, range(self.head + 1, min(later, self.head + SLOTS) + 2))}

    def defect(self, tag, index, disks, acknowledged):
        """Says why this is not the disk as it was at one moment after record `acknowledged`, or returns None."""
        if index < disks and self.head < acknowledged:
            return f"ends at record {self.head}, but {acknowledged} was acknowledged"
        wanted = expected(len(self.data), tag, index, disks, self.head)
        for sector in range(len(wanted) // SECTOR):
            span = slice(sector * SECTOR, (sector + 1) * SECTOR)
            if self.data[span] != wanted[span] and sector not in self.in_flight:
                found, right = self.data[span][:9].hex(), wanted[span][:9].hex()
                return f"has {found} instead of {right} in sector {sector}, at record {self.head}"
        return None
