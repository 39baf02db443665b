# Replacements for the clock functions in the vDSO of a skewed process, for x86-64. The file stub.rs describes the
# layout.
#
# The code is position-independent. The code writes only to the stack and to the memory that the caller has passed. Each
# function makes the real system call and passes the result to `skew`. The function `skew` reads the parameters from one
# of two slots. The lowest bit of the sequence number selects the slot.
#
# To change the parameters, the harness fills the inactive slot and then increases the sequence number. If the number
# has changed during a read, `skew` reads the parameters again. So `skew` never waits for the harness, even if the
# harness has crashed during a change.
#
# The sixth argument 0x5342 lets the system calls pass the filter of a pacer (pace/calls.rs).
#
# The replacements do not use the instruction `call`. The replacements keep return addresses in registers, so that the
# stack contains no address of this code.

    .section .rodata.splitbrain_clock,"a",@progbits
    .balign 16
    .globl splitbrain_clock_stub_begin
    .hidden splitbrain_clock_stub_begin
    .globl splitbrain_clock_stub_end
    .hidden splitbrain_clock_stub_end

splitbrain_clock_stub_begin:
    .ascii "SBCLOCK1"
    .long splitbrain_clock_stub_end - splitbrain_clock_stub_begin
.Lsequence:
    .long 0
    .quad 0, 0, 0                               # original bytes of the functions
    .long 0, 0, 0                               # offsets of these functions in the vDSO, or 0
    .long .Lclock_gettime - splitbrain_clock_stub_begin
    .long .Lgettimeofday - splitbrain_clock_stub_begin
    .long .Ltime - splitbrain_clock_stub_begin
    .long .Ltrampoline - splitbrain_clock_stub_begin
    .long .Lapply - splitbrain_clock_stub_begin
    .long .Lslots - splitbrain_clock_stub_begin
    .long 0
# Index of the parameters for each clock id from 0 to 11. The value 255 means that the clock is never skewed. The skewed
# clocks are realtime, monotonic, raw, coarse realtime, coarse monotonic, boottime and tai.
.Lindex:
    .byte 0, 1, 255, 255, 2, 0, 1, 3, 255, 255, 255, 4

    .balign 16
.Lclock_gettime:                                # edi: clock id, rsi: address of a timespec
    movl $228, %eax
    movl $0x5342, %r9d
    syscall
    testl %eax, %eax
    jnz 9f
    cmpl $11, %edi
    ja 9f
    movl %edi, %edi
    leaq .Lindex(%rip), %rdx
    movzbl (%rdx,%rdi), %edi
    testb %dil, %dil
    js 9f
    imulq $1000000000, (%rsi), %rax
    addq 8(%rsi), %rax
    leaq 1f(%rip), %r8
    jmp .Lskew
1:  leaq 2f(%rip), %r8
    jmp .Lsplit
2:  movq %rax, (%rsi)
    movq %rdx, 8(%rsi)
    xorl %eax, %eax
9:  ret

.Lgettimeofday:                                 # rdi: address of a timeval, rsi: address of a timezone
    movl $96, %eax
    movl $0x5342, %r9d
    syscall
    testl %eax, %eax
    jnz 9f
    testq %rdi, %rdi
    jz 9f
    movq %rdi, %rsi
    imulq $1000000, (%rsi), %rax
    addq 8(%rsi), %rax
    imulq $1000, %rax, %rax
    xorl %edi, %edi
    leaq 1f(%rip), %r8
    jmp .Lskew
1:  leaq 2f(%rip), %r8
    jmp .Lsplit
2:  movq %rax, (%rsi)
    movq %rdx, %rax
    xorl %edx, %edx
    movl $1000, %ecx
    divq %rcx
    movq %rax, 8(%rsi)
    xorl %eax, %eax
9:  ret

.Ltime:                                         # rdi: address for a copy of the result, or null
    pushq %rdi
    subq $16, %rsp
    movq %rsp, %rsi
    movl $5, %edi                               # `time` reads the coarse clock
    movl $228, %eax
    movl $0x5342, %r9d
    syscall
    imulq $1000000000, (%rsi), %rax
    addq 8(%rsi), %rax
    addq $16, %rsp
    xorl %edi, %edi
    leaq 1f(%rip), %r8
    jmp .Lskew
1:  leaq 2f(%rip), %r8
    jmp .Lsplit
2:  popq %rdi
    testq %rdi, %rdi
    jz 9f
    movq %rax, (%rdi)
9:  ret

# Splits the time rax (in nanoseconds) into seconds (rax) and the remaining nanoseconds (rdx, never negative). Returns
# to the address in r8.
.Lsplit:
    movl $1000000000, %ecx
    cqto
    idivq %rcx
    testq %rdx, %rdx
    jns 1f
    addq %rcx, %rdx
    decq %rax
1:  jmpq *%r8

# Replaces the true time in rax by the skewed time. rdi contains the index of the clock. Returns to the address in r8.
# Does not change rsi.
.Lskew:
    pushq %rbx
    movq %rax, %r11
    imulq $40, %rdi, %rdi
1:  movl .Lsequence(%rip), %r9d
    movl %r9d, %ecx
    andl $1, %ecx
    imull $200, %ecx, %ecx
    leaq .Lslots(%rip), %r10
    addq %rcx, %r10
    addq %rdi, %r10
    movq 24(%r10), %rbx                         # offset
    movq 32(%r10), %rcx                         # strobe
    testq %rcx, %rcx
    jz 2f
    movq %r11, %rax
    subq 8(%r10), %rax
    cqto
    idivq %rcx
    testb $1, %al
    jz 2f
    xorl %ebx, %ebx
2:  movq %r11, %rax
    subq 8(%r10), %rax                          # base
    imulq 16(%r10)                              # gain, with 32 fractional bits
    shrdq $32, %rdx, %rax
    addq %r11, %rax
    addq (%r10), %rax                           # drift
    addq %rbx, %rax
    cmpl .Lsequence(%rip), %r9d
    jne 1b
    popq %rbx
    jmpq *%r8

# Trampoline: the harness makes a stopped thread run this code. The code calls the function at the address in rax.
.Ltrampoline:
    callq *%rax
    int3

# Computes a skewed time, for tests. rdi contains the true time, and rsi contains the index of the clock.
.Lapply:
    movq %rdi, %rax
    movq %rsi, %rdi
    leaq 1f(%rip), %r8
    jmp .Lskew
1:  ret

    .balign 8
.Lslots:
    .zero 400
splitbrain_clock_stub_end:
    .text
