"""Tests of leak detection on synthetic samples."""

from collections.abc import Callable
from random import Random

from tests.soak.growth import Growth, Limit, Sample, broken, growth

LIMIT = Limit(per_hour=50.0, noise=1.0)


def life(
    value: Callable[[float], float], began: float = 0.0, minutes: float = 10.0, noise: float = 0.0
) -> list[Sample]:
    """Return one sample per five seconds. `value` receives the minutes since the start."""
    random = Random(1)
    times = range(0, int(minutes * 60), 5)
    return [Sample(began + at, value(at / 60) + random.gauss(0.0, noise)) for at in times]


def grows(*lives: list[Sample]) -> bool:
    found = growth(lives)
    assert found is not None
    return LIMIT.is_broken_by(found)


def test_steady_leak_is_measured_and_reported() -> None:
    found = growth([life(lambda minute: 40 + 2.5 * minute, noise=2.0)])
    assert found is not None
    assert 130 < found.per_hour < 170
    assert 130 < found.lasting_per_hour < 170
    assert broken({("n1", "memory"): found}, {"memory": LIMIT}) == [("n1", "memory")]


def test_leak_is_detected_across_server_restarts() -> None:
    lives = [life(lambda minute: 40 + 2.5 * minute, began, 4.0) for began in (0.0, 250.0, 500.0)]
    assert grows(*lives)


def test_stepwise_leak_is_detected() -> None:
    assert grows(life(lambda minute: 10 + 2 * int(minute)))


def test_cache_that_fills_up_is_not_a_leak() -> None:
    assert not grows(life(lambda minute: min(80.0, 40 + 10 * minute)))


def test_cache_that_refills_after_every_restart_is_not_a_leak() -> None:
    cache = life(lambda minute: min(60.0, 40 + 10 * minute), minutes=5.0)
    assert not grows(*[cache] * 6)


def test_single_jump_in_usage_at_any_time_is_not_a_leak() -> None:
    for jump_at in range(1, 10):
        assert not grows(life(lambda minute, at=jump_at: 70.0 if minute >= at else 40.0))


def test_single_jump_in_usage_per_process_lifetime_is_not_a_leak() -> None:
    lives = [life(lambda minute, at=at: 17.0 if minute >= at else 9.0) for at in (4, 7, 4, 7)]
    assert not grows(*lives)


def test_noise_does_not_hide_a_leak_in_short_lived_processes() -> None:
    assert grows(*(life(lambda m: 40 + 2.5 * m, minutes=n, noise=2.0) for n in (3, 4, 5, 6)))


def test_fluctuating_or_shrinking_usage_is_not_a_leak() -> None:
    assert not grows(life(lambda minute: 40.0, noise=10.0))
    assert not grows(life(lambda minute: 90 - 2.5 * minute))


def test_small_but_fast_rise_in_usage_is_ignored_as_noise() -> None:
    assert not grows(life(lambda minute: 10 + minute, minutes=2.5))


def test_growth_is_not_estimated_from_too_few_samples() -> None:
    assert growth([life(lambda minute: minute, minutes=1.5)]) is None
    assert growth([]) is None


def test_growth_start_and_end_come_from_the_first_and_last_process() -> None:
    found = growth([life(lambda minute: 40.0), life(lambda minute: 44.0, began=700.0)])
    assert found == Growth(40.0, 44.0, 0.0, 0.0, 0.0)
