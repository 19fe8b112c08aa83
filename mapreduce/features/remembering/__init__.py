"""`remembered`, which stores a function's answers, so that each call is paid for only once.

decorator     looks up an answer, or calls the function and saves its answer; read this first
places        decides which folder a place means in this process, and refuses unsafe places
folders       reads and writes whole files: on the local disk, in the store, or at a URL
answer_files  the stored format: the name and the content of an answer's file
"""
