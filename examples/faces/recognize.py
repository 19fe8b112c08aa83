"""Finds the photos that show a person, and extracts that person's face.

    mapreduce run examples/faces/recognize.py 'photos/photo-*.jpg' -o out/ \
        --set portrait=photos/portrait.jpg

Input: photos, each in its own file or key. The portrait shows one face; it is sent with the job as
a side file. Output: `photo TAB similarity`, sorted by photo; and the named output `pictures`, a tar
archive of the recognized faces as PNG files.

The mapper finds the faces in a photo with the cascade of Haar features in OpenCV (Viola & Jones,
"Rapid Object Detection using a Boosted Cascade of Simple Features", 2001). The reducer, a
`PartitionReducer`, compares the faces of one map task after the other with the portrait. Its
`output` is the list of photos. (Zhang & Mao, "An Implementation of MapReduce based on Dynamo",
section 3; docs/origins/mapreduce-on-dynamo.md.)

Tasks need OpenCV: pip install 'opencv-python-headless<5'.
"""

import tarfile
from pathlib import Path

import cv2
import numpy as np

from mapreduce import Job, Mapper, PartitionReducer

CASCADE = cv2.data.haarcascades + "haarcascade_frontalface_default.xml"
MIN_PIXELS = 40
"""The minimum size of a face."""
NEIGHBOURS = 6
"""How many overlapping detections make a face."""
SIDE = 64
"""The width and height in pixels to which faces are scaled for comparison."""
MARGIN = 8
"""How many pixels two faces may be shifted against each other."""
THRESHOLD = 0.55
"""Faces with a greater similarity show the same person."""


class FaceFinder:
    def __init__(self):
        cv2.setNumThreads(1)  # other tasks use the other cores
        self.cascade = cv2.CascadeClassifier(CASCADE)

    def faces(self, image):
        """Return the faces in an image as cropped images, from left to right."""
        boxes = self.cascade.detectMultiScale(
            cv2.cvtColor(image, cv2.COLOR_BGR2GRAY),
            minNeighbors=NEIGHBOURS,
            minSize=(MIN_PIXELS, MIN_PIXELS),
        )
        places = sorted(tuple(map(int, place)) for place in boxes)
        return [
            image[top : top + height, left : left + width] for left, top, width, height in places
        ]


def decoded(data):
    """Decode a JPEG, PNG or other image; None if it is not an image."""
    return cv2.imdecode(np.frombuffer(data, np.uint8), cv2.IMREAD_COLOR)


def png(image):
    return cv2.imencode(".png", image)[1].tobytes()


def comparable(face):
    """Return a face in greyscale, with normalized size and contrast."""
    grey = cv2.cvtColor(face, cv2.COLOR_BGR2GRAY)
    return cv2.equalizeHist(cv2.resize(grey, (SIDE, SIDE), interpolation=cv2.INTER_AREA))


def similarity(portrait, face):
    """Return how similar two faces are, from -1 to 1.

    This is the best correlation of the portrait's centre with the face, shifted or mirrored.
    """
    middle = comparable(portrait)[MARGIN:-MARGIN, MARGIN:-MARGIN]
    both = (middle, cv2.flip(middle, 1))
    image = comparable(face)
    return max(float(cv2.matchTemplate(image, patch, cv2.TM_CCOEFF_NORMED).max()) for patch in both)


class Faces(Mapper):
    def setup(self):
        self.finder = FaceFinder()

    def map(self, name, data):
        photo = decoded(data)
        if photo is None:
            self.context.count("inputs that are no photos")
            return
        for number, face in enumerate(self.finder.faces(photo), start=1):
            self.context.count("faces")
            yield (name, number), png(face)


class Recognized(PartitionReducer):
    def setup(self):
        file = self.context.file(Path(self.context.params["portrait"]).name)
        self.portrait = the_face(file.read_bytes(), file.name)
        self.threshold = float(self.context.params["threshold"])
        self.photos = {}

    def reduce(self, piece):
        for (name, number), picture in piece:
            rate = similarity(self.portrait, decoded(picture))
            if rate > self.threshold:
                self.photos[name] = max(rate, self.photos.get(name, rate))
                member = archived(f"{Path(name).stem}-face-{number}.png", picture)
                self.context.emit(name, member, to="pictures")

    def output(self):
        self.context.emit("", bytes(2 * tarfile.BLOCKSIZE), to="pictures")  # the archive's end
        return [(name, f"{rate:.2f}") for name, rate in sorted(self.photos.items())]


def the_face(data, name):
    """Return the face in a portrait. Raises `ValueError` unless there is exactly one."""
    image = decoded(data)
    faces = [] if image is None else FaceFinder().faces(image)
    if len(faces) != 1:
        raise ValueError(f"{name} shows {len(faces)} faces: a portrait has to show one")
    return faces[0]


def archived(name, data):
    """Encode a file as a tar archive member: header, data and padding."""
    member = tarfile.TarInfo(name)
    member.size = len(data)
    return member.tobuf() + data + bytes(-len(data) % tarfile.BLOCKSIZE)


def job(portrait: str, threshold: float = THRESHOLD, mappers: int = 0, reducers: int = 1) -> Job:
    """Build the face recognition job.

    `threshold` is the similarity that a match must exceed. `mappers` limits the number of
    running tasks; 0 means no limit.
    """
    return Job(
        "faces",
        mapper=Faces,
        reducer=Recognized,
        reducers=reducers,
        files=[portrait],
        params={"portrait": portrait, "threshold": threshold},
        input_format="whole:bytes=yes",
        outputs={"pictures": "raw"},
        split_bytes=1 << 20,  # small splits, because photos cost far more per byte than text
        max_running=mappers,
    )
