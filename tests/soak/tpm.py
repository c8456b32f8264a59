"""The part of the guest that keeps its record number in a TPM, and the check of the TPM's volume.

The guest writes each number to the TPM before the disks. So a TPM that is behind the disk at a boot has lost a write, or
is from an earlier moment. The code reaches the TPM from real mode, which only TCG allows.
"""

import hashlib
import struct
from pathlib import Path

LOST = b"|"
MARKER = b"record"
COPY_BYTES = 512 << 10

# The response is at 8200. A BIOS whose wait for the TPM has timed out disables it until a reset.
PROGRAM = """
eb11                     ;        jmp check
66a10080 66a3897d        ; write: mov eax,[8000] / mov [7d89],eax
be627d e82c00 75f0 c3    ;        mov si,WRITE / call send / jnz write / ret
be127d e82300 7409       ; check: mov si,DEFINE / call send / jz read
3d014c 7404 b0fe e664    ;        cmp ax,EXISTS / jz read / mov al,RESET / out 64,al
be3f7d e81200            ; read:  mov si,READ / call send
66a11682 663b060080 7341 ;        mov eax,[8216] / cmp eax,[8000] / jae done
b07c baf803 ee c3        ;        mov al,LOST / mov dx,3f8 / out dx,al / ret
66bb1800d4fe 67c643e802  ; send:  mov ebx,STATUS / mov byte [ACCESS],REQUEST
67c60340 0fb64c05        ;        mov byte [ebx],READY / movzx cx,byte [si+5]
ac 6788430c e2f9         ; put:   lodsb / mov [FIFO],al / loop put
67c60320                 ;        mov byte [ebx],GO
f4 67f60310 74f9 be0082  ; wait:  hlt / test byte [ebx],AVAILABLE / jz wait / mov si,8200
678a430c 8804 46         ; get:   mov al,[FIFO] / mov [si],al / inc si
67f60310 75f3            ;        test byte [ebx],AVAILABLE / jnz get
a10882 85c0 c3           ;        mov ax,[8208] / test ax,ax / done: ret
"""
ABSENT = "c3 c3 c3"
PASSWORD = "00000009 40000009 0000 00 0000"
# TPM2_NV_DefineSpace, TPM2_NV_Read and TPM2_NV_Write for ten bytes of the owner, at 7d12.
COMMANDS = bytes.fromhex(f"""
8002 0000002d 0000012a 40000001 {PASSWORD} 0000 000e 01000001 000b 02020002 0000 000a
8002 00000023 0000014e 40000001 01000001 {PASSWORD} 000a 0000
8002 0000002d 00000137 40000001 01000001 {PASSWORD} 000a {MARKER.hex()} 00000000 0000
""")


def is_used(tag):
    return tag % 2 == 0


def last_record(volume):
    """Returns the number in the first intact copy of the state."""
    for offset in range(0, len(volume), COPY_BYTES):
        length, digest = struct.unpack_from("<I32s", volume, offset + 12)
        state = volume[offset + 48 :][:length]
        if hashlib.sha256(state).digest() == digest:
            return int.from_bytes(state.partition(MARKER)[2][:4], "little")
    return 0


def defect(path, acknowledged):
    last = last_record(Path(path).read_bytes())
    return f"has the TPM's record {last}, but {acknowledged} was acknowledged" if last < acknowledged else None
