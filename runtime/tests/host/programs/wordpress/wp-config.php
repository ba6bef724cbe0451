<?php
foreach (['HOST', 'NAME', 'USER', 'PASSWORD'] as $key) {
    define("DB_$key", getenv("WORDPRESS_DB_$key"));
}
eval(getenv('WORDPRESS_CONFIG_EXTRA'));
$table_prefix = 'wp_';
require_once __DIR__ . '/wp-settings.php';
