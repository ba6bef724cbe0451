//! Tests of the planner through its public interface and its command line.

mod agent_order;
mod answers;
mod capacity;
mod clusters;
mod compact_moves;
mod constraints;
mod daemons;
mod doubts;
mod grow;
mod input;
mod known;
mod lists;
mod occupied;
mod openb;
mod optimum;
mod pages;
mod places;
mod planning;
mod price_bound;
mod purchases;
mod reasons;
mod rules;
mod spread;
mod together;
mod waiting;
mod what_if;
