"""What counts as growth without end, on lives drawn by hand."""

from collections.abc import Callable
from random import Random

from tests.soak.growth import Growth, Limit, Sample, broken, growth

LIMIT = Limit(per_hour=50.0, noise=1.0)


def life(
    value: Callable[[float], float], began: float = 0.0, minutes: float = 10.0, noise: float = 0.0
) -> list[Sample]:
    """A sample each five seconds; `value` is given the minutes since the start."""
    random = Random(1)
    times = range(0, int(minutes * 60), 5)
    return [Sample(began + at, value(at / 60) + random.gauss(0.0, noise)) for at in times]


def grows(*lives: list[Sample]) -> bool:
    found = growth(lives)
    assert found is not None
    return LIMIT.is_broken_by(found)


def test_a_leak_is_measured_and_told() -> None:
    found = growth([life(lambda minute: 40 + 2.5 * minute, noise=2.0)])
    assert found is not None
    assert 130 < found.per_hour < 170
    assert 130 < found.lasting_per_hour < 170
    assert broken({("n1", "memory"): found}, {"memory": LIMIT}) == [("n1", "memory")]


def test_a_leak_is_seen_through_the_deaths_of_its_server() -> None:
    lives = [life(lambda minute: 40 + 2.5 * minute, began, 4.0) for began in (0.0, 250.0, 500.0)]
    assert grows(*lives)


def test_a_leak_in_steps_is_seen() -> None:
    assert grows(life(lambda minute: 10 + 2 * int(minute)))


def test_a_cache_that_fills_up_is_no_leak() -> None:
    assert not grows(life(lambda minute: min(80.0, 40 + 10 * minute)))


def test_a_cache_that_fills_up_in_every_life_is_none_either() -> None:
    cache = life(lambda minute: min(60.0, 40 + 10 * minute), minutes=5.0)
    assert not grows(*[cache] * 6)


def test_one_jump_is_no_leak_whenever_it_comes() -> None:
    for jump_at in range(1, 10):
        assert not grows(life(lambda minute, at=jump_at: 70.0 if minute >= at else 40.0))


def test_nor_is_one_in_each_life_such_as_the_threads_of_a_new_leader() -> None:
    lives = [life(lambda minute, at=at: 17.0 if minute >= at else 9.0) for at in (4, 7, 4, 7)]
    assert not grows(*lives)


def test_noise_does_not_hide_a_leak_in_short_lives() -> None:
    assert grows(*(life(lambda m: 40 + 2.5 * m, minutes=n, noise=2.0) for n in (3, 4, 5, 6)))


def test_what_swings_and_what_shrinks_does_not_grow() -> None:
    assert not grows(life(lambda minute: 40.0, noise=10.0))
    assert not grows(life(lambda minute: 90 - 2.5 * minute))


def test_a_few_units_in_a_short_time_are_noise_however_fast() -> None:
    assert not grows(life(lambda minute: 10 + minute, minutes=2.5))


def test_lives_that_are_too_short_say_nothing() -> None:
    assert growth([life(lambda minute: minute, minutes=1.5)]) is None
    assert growth([]) is None


def test_start_and_end_are_those_of_the_first_and_the_last_life() -> None:
    found = growth([life(lambda minute: 40.0), life(lambda minute: 44.0, began=700.0)])
    assert found == Growth(40.0, 44.0, 0.0, 0.0, 0.0)
